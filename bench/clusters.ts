/** Starts and stops the clusters of a run: those of quorate, and those that it is compared with. */

import { findPostgres } from "./dbos/postgres.ts";
import { EtcdSystem, type EtcdTools } from "./etcd/cluster.ts";
import { installCommand, type Library } from "./libraries.ts";
import { THIS_BUILD, type Build } from "./quorate/build.ts";
import { QuorateSystem } from "./quorate/cluster.ts";
import { EmbeddedSystem } from "./quorate/embedded-cluster.ts";
import { RedisSystem } from "./redis/server.ts";
import type { System } from "./system.ts";

/** The systems that quorate is compared with. */
export interface Compared {
  readonly otherBuild: Build | undefined;
  readonly etcd: EtcdTools | undefined;
  readonly hasRedis: boolean;
}

/** The place of the members. By default, they run on this host and reach each other directly. */
export interface Placement {
  /** Round trip between the members, in milliseconds. */
  readonly rttMs?: number | undefined;
  /** The cluster of `--endpoints`. */
  readonly running?: System | undefined;
}

/** Each method returns an empty list if the run does not have this system. */
export class Clusters {
  readonly compared: Compared;
  /** The build of each cluster. With another build, the order is A B B A, because the order of the start changes the results. */
  readonly builds: readonly Build[];
  readonly placement: Placement;
  /** For each part that a section has left out, a text that says how to get it. */
  readonly hints = new Set<string>();
  /** The versions of the systems that only some sections use. */
  readonly versions: Record<string, string> = {};
  #running: System[] = [];
  #shared = new Map<string, Promise<readonly System[]>>();

  constructor(compared: Compared, placement: Placement) {
    const { otherBuild: other } = compared;
    this.compared = compared;
    this.placement = placement;
    this.builds = other === undefined ? [THIS_BUILD] : [THIS_BUILD, other, other, THIS_BUILD];
  }

  /** Returns three members of each build. Like the two methods below, it starts them only once, so that sections share the warm-up. */
  quorate(): Promise<readonly QuorateSystem[]> {
    const { rttMs } = this.placement;
    const start = (build: Build) => QuorateSystem.start(build, 3, rttMs);
    return this.#share("quorate", () => this.ofEachBuild(start));
  }

  etcd(): Promise<readonly EtcdSystem[]> {
    const { etcd } = this.compared;
    return this.#share("etcd", () =>
      this.add(etcd && EtcdSystem.start(etcd, this.placement.rttMs)),
    );
  }

  redis(): Promise<readonly RedisSystem[]> {
    return this.#share("Redis", () => this.add(this.compared.hasRedis && RedisSystem.start()));
  }

  /** Returns the cluster of `--endpoints`, or else the same as `quorate`. For sections that only write and read keys. */
  stores(): Promise<readonly System[]> {
    const { running } = this.placement;
    if (running === undefined) return this.quorate();
    return this.#share("running", () => this.add(Promise.resolve(running)));
  }

  /** Starts three new services of each build, which call `embed`. */
  services(): Promise<EmbeddedSystem[]> {
    return this.ofEachBuild((build) => EmbeddedSystem.start(build, 3));
  }

  /** Returns whether these libraries are installed. Otherwise adds a hint, in which `purpose` follows "To". */
  hasLibraries(purpose: string, names: readonly Library[]): boolean {
    const command = installCommand(names);
    if (command !== undefined) this.hints.add(`To ${purpose}, run \`${command}\` in this folder.`);
    return command === undefined;
  }

  /** Returns the folder of PostgreSQL's programs if they and their client are installed. Otherwise adds a hint. */
  findPostgres(): string | undefined {
    const programs = findPostgres();
    if (programs === undefined)
      this.hints.add(
        "To compare with PostgreSQL, run `apt install postgresql` or `brew install postgresql`.",
      );
    return this.hasLibraries("compare with PostgreSQL", ["pg"]) ? programs : undefined;
  }

  /** Returns the systems that an earlier section has started under this key. Otherwise stops all clusters, and calls `start`. */
  async shareAlone<Each extends System>(
    key: string,
    start: () => Promise<readonly Each[]>,
  ): Promise<readonly Each[]> {
    if (!this.#shared.has(key)) await this.stop();
    return await this.#share(key, start);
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
