/** A process that sends load to Redis through ioredis: `service.js ENDPOINT`. */

import { Redis } from "ioredis";
import { runLoad, serveJobs, tellParent } from "../load/serve-jobs.ts";
import { settle } from "../load/target.ts";
import type { Target } from "../load/target.ts";

const redis = new Redis(`redis://${process.argv[2]}`);
const target: Target = {
  prepare: async () => void (await redis.ping()),
  put: (token, key, value, outcome) => settle(redis.set(key, value), token, outcome),
  get: (token, key, outcome) => settle(redis.get(key), token, outcome),
};
serveJobs(
  (job) => runLoad(target, job),
  () => process.exit(0),
);
tellParent({ type: "ready" });
