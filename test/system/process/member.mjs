/** A member in its own process. Its parent calls methods of the node and receives its log over the IPC channel. Uses the built package. */

import { join } from "node:path";
import { kvStore } from "../../../dist/src/store/member/kv-store.js";
import { RaftNode } from "../../../dist/src/raft/node/node.js";
import { fileStorage } from "../../../dist/src/raft/storage/file-storage.js";
import { levelTables } from "../../../dist/src/tables/leveldb/level.js";
import { TcpTransport } from "../../../dist/src/raft/transport/tcp.js";

const { folder, ...options } = JSON.parse(process.argv[2]);
const log = (line) => process.connected && process.send({ line }, () => undefined);
const node = await RaftNode.start({
  ...options,
  ...kvStore({ tables: levelTables(join(folder, "state")) }),
  storage: fileStorage(folder),
  transport: new TcpTransport(),
  logger: { info: () => undefined, warn: log, error: log },
});
// The event "stopped" has the same error.
node.on("error", () => undefined);
node.on("stopped", (failure) => {
  process.exitCode = failure === undefined ? 0 : 1;
  if (process.connected) process.send({ failure: failure?.code }, () => process.disconnect());
});
process.on("disconnect", () => void node.stop());
process.on("message", ({ number, method, parameters }) => {
  const answer = (content) => process.connected && process.send({ number, ...content });
  Promise.resolve(node[method](...parameters)).then(
    (value) => answer({ value }),
    ({ code, message, outcome }) => answer({ error: { code, message, outcome } }),
  );
});
process.send({ started: true });
