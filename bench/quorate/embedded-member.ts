/** A process that embeds one member: `embedded-member.js OPTIONS`, where OPTIONS is a `MemberOptions` as JSON. */

import { runLoad, serveJobs, tellParent } from "../load/serve-jobs.ts";
import { importFrom } from "./build.ts";
import type { MemberOptions } from "./embedded-cluster.ts";
import { EmbeddedTarget } from "./embedded-target.ts";
import { MapMachine } from "./map-machine.ts";

const NEVER = 2 ** 50;

const { build, id, members, folder, snapshots } = JSON.parse(
  process.argv[2] ?? "",
) as MemberOptions;
const { fileStorage, RaftNode, TcpTransport } = await importFrom(build, "quorate/raft");

const startedAt = performance.now();
const node = await RaftNode.start({
  id,
  members,
  storage: fileStorage(folder),
  transport: new TcpTransport(),
  stateMachine: new MapMachine(),
  ...(snapshots ? {} : { snapshot: { everyEntries: NEVER, everyBytes: NEVER } }),
});
const openMs = performance.now() - startedAt;
const { lastIndex } = node.state.log;
const target = new EmbeddedTarget(node);
node.on("role", ({ role }) => tellParent({ type: "role", role }));
serveJobs(
  (job) => runLoad(target, job),
  () => process.exit(0),
);
tellParent({ type: "ready", openMs });
await node.waitForApplied(lastIndex);
tellParent({ type: "applied", afterMs: performance.now() - startedAt });
