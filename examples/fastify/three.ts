// Starts three instances of the service, each with a member and a folder of its own, as on three hosts. Ctrl-C stops them.

import { spawn } from "node:child_process";
import { fileURLToPath } from "node:url";

const port = Number(process.env.PORT ?? 3000);
const memberPort = Number(process.env.MEMBER_PORT ?? 7301);
const ids = ["n1", "n2", "n3"];
const peers = ids.map((id, at) => `${id}=127.0.0.1:${memberPort + at}`).join();
const server = fileURLToPath(new URL("./server.ts", import.meta.url));

const instances = ids.map((id, at) => spawn(process.execPath, [...process.execArgv, server], {
  stdio: "inherit",
  env: { ...process.env, PORT: `${port + at}`, QUORATE_ID: id, QUORATE_PEERS: peers, QUORATE_DATA: `data/seats/${id}` },
}));

for (const name of ["SIGTERM", "SIGINT"]) process.once(name, () => {
  if (process.platform === "win32") return;    // Ctrl-C has reached all instances, and `kill` would not let them finish
  for (const instance of instances) instance.kill("SIGTERM");
});
