/** A process that calls `replicate` for a counter: `replicated-member.js OPTIONS`, where OPTIONS is a `MemberOptions` as JSON. */

import { runLoad, serveJobs, tellParent } from "../load/serve-jobs.ts";
import { settle } from "../load/target.ts";
import type { Target } from "../load/target.ts";
import { importFrom } from "./build.ts";
import type { MemberOptions } from "./embedded-cluster.ts";

const { build, id, members, folder } = JSON.parse(process.argv[2] ?? "") as MemberOptions;
const { replicate } = await importFrom(build, "quorate/raft");
const counter = await replicate({
  name: "counter",
  initial: { total: 0 },
  apply: (state, add: number) => (state.total += add),
  id,
  peers: members.map((member) => `${member.id}=${member.address}`).join(),
  data: folder,
});
const target: Target = {
  prepare: () => counter.ready(),
  put: (token, _key, _value, outcome) => settle(counter.propose(1), token, outcome),
  get: (token, _key, outcome) => settle(counter.read(), token, outcome),
};
counter.node.on("role", ({ role }) => tellParent({ type: "role", role }));
serveJobs(
  (job) => runLoad(target, job),
  () => process.exit(0),
);
tellParent({ type: "ready" });
