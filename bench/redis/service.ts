/** A process that sends load to Redis through ioredis: `service.js ENDPOINT`. */

import { library } from "../libraries.ts";
import { withAdapters } from "../load/adapters.ts";
import type { Job } from "../load/job.ts";
import { runLoad, serveJobs, tellParent } from "../load/serve-jobs.ts";
import { settle, type Target } from "../load/target.ts";

const { Redis } = library("ioredis");
const url = `redis://${process.argv[2]}`;
const redis = new Redis(url);
const plain: Target = {
  prepare: async () => {
    await redis.ping();
  },
  put: (token, key, value, outcome) => settle(redis.set(key, value), token, outcome),
  get: (token, key, outcome) => settle(redis.get(key), token, outcome),
};
/** Does the same as the command `incrementRow` of quorate. */
const INCREMENT_ROW = `
  local found = redis.call("GET", KEYS[1])
  local row = found and cjson.decode(found) or { count = 0, text = string.rep("x", 100) }
  row.count = row.count + 1
  redis.call("SET", KEYS[1], cjson.encode(row))`;
const script = String(await redis.script("LOAD", INCREMENT_ROW));
const rows: Target = {
  ...plain,
  put: (token, key, _value, outcome) =>
    settle(redis.evalsha(script, 1, `rows/${key}`), token, outcome),
};
const target = withAdapters(plain, async () => (await import("./adapters.ts")).adaptersOf(url));
serveJobs(
  async (job: Job) => runLoad(job.incrementBy === "row" ? rows : await target(job), job),
  () => process.exit(0),
);
tellParent({ type: "ready" });
