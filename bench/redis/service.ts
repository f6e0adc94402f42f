/** A process that sends load to Redis through ioredis: `service.js ENDPOINT`. */

import { library } from "../libraries.ts";
import { withAdapters } from "../load/adapters.ts";
import type { Job } from "../load/job.ts";
import { runLoad, serveJobs, tellParent } from "../load/serve-jobs.ts";
import { settle } from "../load/target.ts";
import type { Target } from "../load/target.ts";

const { Redis } = library("ioredis");
const url = `redis://${process.argv[2]}`;
const redis = new Redis(url);
const plain: Target = {
  prepare: async () => void (await redis.ping()),
  put: (token, key, value, outcome) => settle(redis.set(key, value), token, outcome),
  get: (token, key, outcome) => settle(redis.get(key), token, outcome),
};
const target = withAdapters(plain, async () => (await import("./adapters.ts")).adaptersOf(url));
serveJobs(
  async (job: Job) => runLoad(await target(job), job),
  () => process.exit(0),
);
tellParent({ type: "ready" });
