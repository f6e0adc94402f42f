/** Starts and stops the clusters of a run: those of quorate, and those that it is compared with. */

import { BareSystem } from "./bare/cluster.ts";
import { EtcdSystem } from "./etcd/cluster.ts";
import type { EtcdTools } from "./etcd/cluster.ts";
import { THIS_BUILD } from "./quorate/build.ts";
import type { Build } from "./quorate/build.ts";
import { QuorateSystem } from "./quorate/cluster.ts";
import { RedisSystem } from "./redis/server.ts";
import type { System } from "./system.ts";

/** The systems that quorate is compared with. */
export interface Compared {
  readonly otherBuild: Build | undefined;
  readonly etcd: EtcdTools | undefined;
  readonly hasRedis: boolean;
  readonly hasBareLine: boolean;
}

/** Each method returns an empty list if the run does not have this system. */
export class Clusters {
  readonly compared: Compared;
  /** The build of each cluster. With another build, the order is A B B A, because the order of the start changes the results. */
  readonly builds: readonly Build[];
  #running: System[] = [];
  #shared = new Map<string, Promise<readonly System[]>>();

  constructor(compared: Compared) {
    const { otherBuild: other } = compared;
    this.compared = compared;
    this.builds = other === undefined ? [THIS_BUILD] : [THIS_BUILD, other, other, THIS_BUILD];
  }

  /** Returns three members of each build. Like the three methods below, it starts them only once, so that sections share the warm-up. */
  quorate(): Promise<readonly QuorateSystem[]> {
    return this.#share("quorate", () => this.ofEachBuild((build) => QuorateSystem.start(build, 3)));
  }

  etcd(): Promise<readonly EtcdSystem[]> {
    const { etcd } = this.compared;
    return this.#share("etcd", () => this.add(etcd && EtcdSystem.start(etcd, 3)));
  }

  redis(): Promise<readonly RedisSystem[]> {
    return this.#share("Redis", () => this.add(this.compared.hasRedis && RedisSystem.start()));
  }

  bareLine(form: "tcp" | "embedded"): Promise<readonly System[]> {
    return this.#share(form, () => this.add(this.compared.hasBareLine && BareSystem.start(form)));
  }

  /** Starts new clusters, one after the other. */
  async ofEachBuild<Each extends System>(start: (build: Build) => Promise<Each>): Promise<Each[]> {
    const systems: Each[] = [];
    for (const build of this.builds) systems.push(...(await this.add(start(build))));
    return systems;
  }

  /** Keeps a new cluster until `stop` is called. */
  async add<Each extends System>(starting: Promise<Each> | false | undefined): Promise<Each[]> {
    if (starting === undefined || starting === false) return [];
    const system = await starting;
    this.#running.push(system);
    return [system];
  }

  /** Stops all clusters. Later calls of the other methods start new ones. */
  async stop(): Promise<void> {
    this.#shared.clear();
    await Promise.all(this.#running.splice(0).map((system) => system.stop()));
  }

  #share<Each extends System>(
    key: string,
    start: () => Promise<readonly Each[]>,
  ): Promise<readonly Each[]> {
    const systems = this.#shared.get(key) ?? start();
    this.#shared.set(key, systems);
    return systems as Promise<readonly Each[]>;
  }
}
