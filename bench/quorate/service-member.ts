/** A process that calls `embed`: `service-member.js OPTIONS`, where OPTIONS is a `MemberOptions` as JSON. */

import { pathToFileURL } from "node:url";
import { programPath } from "../files.ts";
import { withAdapters } from "../load/adapters.ts";
import type { Job } from "../load/job.ts";
import { runLoad, serveJobs, tellParent } from "../load/serve-jobs.ts";
import { importFrom } from "./build.ts";
import type { MemberOptions } from "./embedded-cluster.ts";

const { build, id, members, folder, consistency } = JSON.parse(
  process.argv[2] ?? "",
) as MemberOptions;
// The file of the module reads this variable when it is loaded, here and in the member's thread.
process.env["BENCH_BUILD"] = build;
const { QuorateTarget } = await import("./target.ts");
const { embed } = await importFrom(build, "quorate");
const db = await embed({
  id,
  peers: members.map((member) => `${member.id}=${member.address}`).join(),
  data: folder,
  modules: pathToFileURL(programPath("quorate/counter-module.js")),
  consistency,
});
const target = withAdapters(new QuorateTarget(() => db), async () =>
  (await import("./adapters.ts")).adaptersOf(db, build),
);
serveJobs(
  async (job: Job) => runLoad(await target(job), job),
  () => process.exit(0),
);
tellParent({ type: "ready" });
db.member.on("role", ({ role }) => tellParent({ type: "role", role }));
tellParent({ type: "role", role: (await db.member.status()).role });
