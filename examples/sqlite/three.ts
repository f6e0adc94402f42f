/** Starts three instances on this host, at the ports 3000 to 3002. */

import { fork } from "node:child_process";

const PEERS = "n1=127.0.0.1:7301,n2=127.0.0.1:7302,n3=127.0.0.1:7303";
const instances = [1, 2, 3].map((n) =>
  fork(new URL("main.js", import.meta.url), { env: { ...process.env, ID: `n${n}`, PEERS, PORT: `${2999 + n}` } }),
);
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => instances.forEach((instance) => instance.kill()));
