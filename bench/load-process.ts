/** A process that sends load over TCP: `load-process.js dbos|redis ENDPOINT`, or `load-process.js quorate` with an `Access`. */

import { dbosTarget } from "./dbos/target.ts";
import { clientsFor, givenAccess } from "./quorate/access.ts";
import { QuorateTarget } from "./quorate/target.ts";
import { RedisTarget } from "./redis/target.ts";
import { runLoad, serveJobs, tellParent } from "./load/serve-jobs.ts";
import type { Target } from "./load/target.ts";

const [kind, endpoint = ""] = process.argv.slice(2);
const target = await targetOf();
serveJobs(
  (job) => runLoad(target, job),
  () => process.exit(0),
);
tellParent({ type: "ready" });

async function targetOf(): Promise<Target> {
  if (kind === "dbos") return dbosTarget(endpoint);
  if (kind === "redis") return new RedisTarget(endpoint);
  const access = givenAccess();
  return new QuorateTarget(await clientsFor(access), access.prefix);
}
