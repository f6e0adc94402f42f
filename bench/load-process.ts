/**
 * A process that sends load over TCP: `load-process.js bare|dbos|redis ENDPOINT`, `load-process.js http quorate|etcd PORT` or
 * `load-process.js quorate` with an `Access`.
 */

import { BareTarget } from "./bare/target.ts";
import { dbosTarget } from "./dbos/target.ts";
import { HttpTarget } from "./http/target.ts";
import { clientsFor, givenAccess } from "./quorate/access.ts";
import { QuorateTarget } from "./quorate/target.ts";
import { RedisTarget } from "./redis/target.ts";
import { runLoad, serveJobs, tellParent } from "./load/serve-jobs.ts";
import type { Target } from "./load/target.ts";

const [kind, ...args] = process.argv.slice(2);
const target = await targetOf();
serveJobs(
  (job) => runLoad(target, job),
  () => process.exit(0),
);
tellParent({ type: "ready" });

async function targetOf(): Promise<Target> {
  const [first = ""] = args;
  if (kind === "bare") return new BareTarget(first);
  if (kind === "dbos") return dbosTarget(first);
  if (kind === "http") return new HttpTarget(first, Number(args[1]));
  if (kind === "redis") return new RedisTarget(first);
  const access = givenAccess();
  return new QuorateTarget(await clientsFor(access), access.prefix);
}
