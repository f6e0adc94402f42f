/** The processes of a shop: services that call `embed` with `discover`, or one service and PostgreSQL. */

import { execFile } from "node:child_process";
import { join } from "node:path";
import { promisify } from "node:util";
import { removeScratch, scratchFolder } from "../../sim/simulator/util/scratch.ts";
import { Child } from "../child.ts";
import { startPostgres } from "../dbos/postgres.ts";
import { programPath } from "../files.ts";
import type { Job } from "../load/job.ts";
import type { Measured } from "../measured.ts";
import { freeBasePort } from "../ports.ts";
import { commandOf, type Build } from "../quorate/build.ts";
import { measureWith, measureWithAll, type System } from "../system.ts";
import type { Shop } from "./data.ts";

export interface ServiceOptions {
  /** Folder of the build. */
  readonly build: string;
  readonly shop: Shop;
  /** Whether the code declares a migration of the orders. */
  readonly migrates?: true;
  /** The URL of PostgreSQL, or options of `embed`. */
  readonly place:
    | string
    | { readonly data: string; readonly address: string; readonly discover: readonly string[] };
}

export interface ShopSystem extends System {
  /** All processes, including the one that sends the load. */
  readonly pids: readonly number[];
}

export class EmbeddedShop implements ShopSystem {
  readonly name: Build["name"];
  readonly folder: string = scratchFolder("bench-shop");
  readonly #build: Build;
  readonly #shop: Shop;
  readonly #services: Child[] = [];
  #initialMembers: readonly string[] = [];

  constructor(build: Build, shop: Shop) {
    this.name = build.name;
    this.#build = build;
    this.#shop = shop;
  }

  get pids(): readonly number[] {
    return this.#services.map(({ pid }) => pid);
  }

  get leader(): Child {
    const leader = this.#services.find(({ isLeader }) => isLeader);
    if (leader === undefined) throw new Error("the shop has no leader");
    return leader;
  }

  /** Starts three instances, and resolves when they are ready. */
  async bootstrap(): Promise<void> {
    const base = await freeBasePort(3);
    this.#initialMembers = [0, 1, 2].map((n) => `127.0.0.1:${base + n}`);
    for (const address of this.#initialMembers) await this.#start(address);
    const command = [commandOf(this.#build), "bootstrap", `127.0.0.1:${base}`];
    await promisify(execFile)(process.execPath, command);
    for (const service of this.#services) await service.untilApplied();
  }

  /** Starts a further instance, and resolves when it is ready. */
  async addInstance(): Promise<Child> {
    const service = await this.#start(`127.0.0.1:${await freeBasePort(1)}`);
    await service.untilApplied();
    return service;
  }

  /** Restarts the follower with this position with a migration, and resolves when it is ready. */
  async upgrade(follower: 0 | 1): Promise<Child> {
    const at = this.#services.flatMap(({ isLeader }, n) => (isLeader ? [] : n))[follower] ?? 0;
    await this.#services[at]?.kill();
    const service = await this.#start(this.#initialMembers[at] ?? "", at, { migrates: true });
    await service.untilApplied();
    return service;
  }

  /** The data of an instance is in the subfolder with its number. */
  async #start(
    address: string,
    at = this.#services.length,
    code: Pick<ServiceOptions, "migrates"> = {},
  ): Promise<Child> {
    const data = join(this.folder, String(at + 1));
    const place = { data, address, discover: this.#initialMembers };
    const service = await startService({
      build: this.#build.folder,
      shop: this.#shop,
      place,
      ...code,
    });
    return (this.#services[at] = service);
  }

  /** The load runs on a follower. */
  measure(job: Job): Promise<Measured> {
    const follower = this.#services.find(({ isLeader }) => !isLeader);
    return measureWith(follower ?? this.leader, this.pids, job);
  }

  /** Runs the load on all instances except the leader. */
  measureOthers(job: Job): Promise<Measured> {
    const others = this.#services.filter(({ isLeader }) => !isLeader);
    return measureWithAll(others, this.pids, job);
  }

  async stop(): Promise<void> {
    await Promise.all(this.#services.map((service) => service.kill()));
    removeScratch(this.folder);
  }
}

/** `programs` is the folder of PostgreSQL's programs. */
export async function startPostgresShop(
  programs: string,
  shop: Shop,
  standbys = 0,
): Promise<ShopSystem> {
  const server = await startPostgres(programs, standbys);
  try {
    const service = await startService({ build: "", shop, place: server.url });
    const pids = [...server.pids, service.pid];
    return {
      name: standbys === 0 ? "PostgreSQL" : "with standbys",
      pids,
      measure: (job) => measureWith(service, pids, job),
      stop: () => service.kill().then(() => server.stop()),
    };
  } catch (error) {
    await server.stop();
    throw error;
  }
}

function startService(options: ServiceOptions): Promise<Child> {
  const env = { ...process.env, BENCH_SHOP: JSON.stringify(options) };
  return Child.start(process.execPath, [programPath("shop/service.js")], env);
}
