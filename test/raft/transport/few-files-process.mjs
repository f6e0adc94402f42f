// Starts a member with small files and prints its address. Run by few-files.slow.test.ts in a process that may open few files:
//   node few-files-process.mjs <folder>
// Uses the bundles, as a service does.

import { fileStorage, RaftNode, TcpTransport } from "../../../dist/bundles/src/raft/index.js";
import { kvStore } from "../../../dist/bundles/src/store/member/index.js";

const [folder = ""] = process.argv.slice(2);
const transport = new TcpTransport({ listen: "127.0.0.1:0" });
const node = await RaftNode.start({
  id: "n1",
  members: [{ id: "n1", address: "127.0.0.1:1" }],
  ...kvStore(),
  // So small that the log needs a new file after a few writes.
  storage: fileStorage(folder, { segmentBytes: 64 * 1024 }),
  transport,
});
node.on("stopped", () => {
  process.stdout.write(`${node.failure?.message}\n`);
  process.exit(1);
});
process.stdout.write(`${transport.address}\n`);
