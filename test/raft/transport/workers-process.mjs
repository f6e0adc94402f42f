// Starts two workers of node:cluster that listen on the same port, and prints a line for each. Run by workers.slow.test.ts:
//   node workers-process.mjs <port>
// Uses the built code.

import cluster from "node:cluster";
import { once } from "node:events";
import { TcpTransport } from "../../../dist/src/raft/transport/tcp.js";

if (cluster.isPrimary) {
  for (const name of ["first", "second"]) {
    const [result] = await once(cluster.fork(), "message");
    process.stdout.write(`${name}: ${result}\n`);
  }
  process.exit(0);
}

const address = `127.0.0.1:${process.argv[2]}`;
process.send(
  await new TcpTransport().start({ address }, {}).then(
    () => "listens",
    ({ code }) => code,
  ),
);
