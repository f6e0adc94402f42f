/** Tests the limit on open files. Uses the built code, in a separate process with `ulimit`. */

import { execFileSync } from "node:child_process";
import { fileURLToPath } from "node:url";
import { expect, test } from "vitest";

const BUILT = new URL("../../../dist/src/raft/transport/", import.meta.url);

/** Runs a module in a process with another limit, and returns the JSON that it prints. */
function run(ulimit: string, module: string): unknown {
  const command = `ulimit ${ulimit} && exec "$0" --input-type=module --eval "$1"`;
  const output = execFileSync("sh", ["-c", command, process.execPath, module], {
    cwd: fileURLToPath(BUILT),
    encoding: "utf8",
  });
  return JSON.parse(output);
}

test.each(["-n $(ulimit -n)", "-n 100", "-S -n 100"])(
  "the limit for open files is the one that Linux shows in /proc/self/limits: ulimit %s (only Linux: needs /proc)",
  (ulimit) => {
    const [limit, shown] = run(
      ulimit,
      `import { readFileSync } from "node:fs";
       import { connectionLimits } from "../util/ports.js";
       const [, shown] = /^Max open files +(\\d+)/m.exec(readFileSync("/proc/self/limits", "utf8"));
       console.log(JSON.stringify([connectionLimits().files, Number(shown)]));`,
    ) as [number, number];
    expect(limit).toBe(shown);
  },
);

test("the limit for open files comes from the shell on systems without /proc", () => {
  const limit = run(
    "-n 100",
    `import { connectionLimits } from "../util/ports.js";
     Object.defineProperty(process, "platform", { value: "darwin" });
     console.log(connectionLimits().files);`,
  );
  expect(limit).toBe(100);
});

test("the TCP transport with a secret does not load koffi", () => {
  const loaded = run(
    "-n $(ulimit -n)",
    `import { createRequire } from "node:module";
     import { TcpTransport } from "./tcp.js";
     import { TcpClientLink } from "./tcp-client.js";
     new TcpClientLink();
     const transport = new TcpTransport({ secret: "s".repeat(32) });
     await transport.start({ address: "127.0.0.1:0", name: "n1" }, {});
     await transport.close();
     const files = Object.keys(createRequire(process.cwd() + "/x.js").cache);
     console.log(JSON.stringify(files.filter((file) => file.includes("koffi"))));`,
  );
  expect(loaded).toEqual([]);
});
