/** Three processes that use one Redis through ioredis, with its default settings. The adapters use node-redis, which they prefer. */

import { Child } from "../child.ts";
import type { Job } from "../load/job.ts";
import type { Measured } from "../measured.ts";
import { measureWithAll, type System } from "../system.ts";
import { RedisSystem } from "./server.ts";

export class IoredisServices implements System {
  readonly name = "ioredis";
  readonly #redis: RedisSystem;
  readonly #services: readonly Child[];

  private constructor(redis: RedisSystem, services: readonly Child[]) {
    this.#redis = redis;
    this.#services = services;
  }

  static async start(): Promise<IoredisServices> {
    const redis = await RedisSystem.start();
    const launch = (): Promise<Child> => Child.node("redis/service.js", redis.endpoint);
    return new IoredisServices(redis, await Promise.all([launch(), launch(), launch()]));
  }

  measure(job: Job): Promise<Measured> {
    const pids = [this.#redis.pid, ...this.#services.map(({ pid }) => pid)];
    return measureWithAll(this.#services.slice(0, job.atAll === true ? 3 : 1), pids, job);
  }

  async stop(): Promise<void> {
    await Promise.all(this.#services.map((service) => service.kill()));
    await this.#redis.stop();
  }
}
