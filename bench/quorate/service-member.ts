/** A process that calls `embed` of this build: `service-member.js OPTIONS`, where OPTIONS is a `MemberOptions` as JSON. */

import { embed } from "../../src/index.ts";
import { runLoad, serveJobs, tellParent } from "../load/serve-jobs.ts";
import type { MemberOptions } from "./embedded-cluster.ts";
import { QuorateTarget } from "./target.ts";

const { id, members, folder, thread } = JSON.parse(process.argv[2] ?? "") as MemberOptions;
const db = await embed({
  id,
  peers: members.map((member) => `${member.id}=${member.address}`).join(),
  data: folder,
  machines: new URL("./counter-machine.js", import.meta.url),
  thread,
});
const target = new QuorateTarget(() => db, []);
serveJobs(
  (job) => runLoad(target, job),
  () => process.exit(0),
);
tellParent({ type: "ready" });
db.member.on("role", ({ role }) => tellParent({ type: "role", role }));
tellParent({ type: "role", role: (await db.member.status()).role });
