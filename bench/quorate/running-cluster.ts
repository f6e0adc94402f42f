/** A cluster that the user runs. The benchmark is only a client of it, and writes only below a prefix of its own. */

import { randomBytes } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { plural } from "../../sim/simulator/util/plural.ts";
import { shellWord } from "../../sim/simulator/util/shell-quote.ts";
import type { Client } from "../../src/index.ts";
import { RaftClient, TcpClientLink } from "../../src/raft/client/index.ts";
import { rejection } from "../../src/raft/errors.ts";
import { STORE_NAME } from "../../src/store/protocol/commands.ts";
import { describeFailure } from "../../src/tools/cli/failures.ts";
import { Child } from "../child.ts";
import type { Job } from "../load/job.ts";
import type { Measured } from "../measured.ts";
import type { Endpoints } from "../options.ts";
import { measureWith, type System } from "../system.ts";
import { clientsFor, type Access } from "./access.ts";
import { THIS_BUILD } from "./build.ts";

/** Maximum duration of each call that is not a part of the load. */
const TIMEOUT_MS = 5000;

/** Writes of a killed load can still be on their way. So the keys are deleted again after a pause, until none is found. */
const PAUSE_MS = 1000;
const MAX_DELETIONS = 5;

export class RunningCluster implements System {
  readonly name = "quorate";
  readonly prefix: string = `quorate-bench-${randomBytes(6).toString("hex")}/`;
  /** The endpoints and the number of members, as words. */
  readonly description: string;
  readonly #access: Access;
  readonly #client: Client;
  #load: Promise<Child> | undefined;
  #mayHaveKeys = false;
  #leaving: Promise<void> | undefined;
  #problem = "";

  private constructor(access: Access, client: Client, description: string) {
    this.#access = { ...access, prefix: this.prefix };
    this.#client = client;
    this.description = description;
  }

  /** Rejects if no leader answers. Writes nothing. */
  static async connect(given: Endpoints): Promise<RunningCluster> {
    const access = { ...given, folder: THIS_BUILD.folder };
    const client = (await clientsFor(access))({ timeoutMs: TIMEOUT_MS });
    try {
      await using any = RaftClient.connect({
        endpoints: given.endpoints,
        link: new TcpClientLink(given.credentials),
        timeoutMs: TIMEOUT_MS,
      });
      await any.waitForLeader();
      const { members, stateMachine } = await any.status();
      if (stateMachine !== STORE_NAME)
        throw rejection(
          "RAFT_INVALID_OPTION",
          `--endpoints measures the store, but this cluster runs your own state machine "${stateMachine}". Measure that with --state-machine FILE`,
        );
      const description = `${given.endpoints.join(", ")} has ${plural(members.length, "member")}`;
      return new RunningCluster(access, client, description);
    } catch (error) {
      await client.close();
      throw error;
    }
  }

  /** A text that says how to delete the keys, as long as some may exist. */
  get leftovers(): string | undefined {
    if (!this.#mayHaveKeys) return undefined;
    const endpoints = shellWord(this.#access.endpoints.join());
    return `Keys below ${this.prefix} may be left${this.#problem}
Delete them with the same credentials: npx quorate kv delete --prefix ${this.prefix} --endpoints ${endpoints}`;
  }

  async measure(job: Job): Promise<Measured> {
    this.#throwIfLeft();
    const load = await (this.#load ??= Child.withAccess(
      this.#access,
      "load-process.js",
      "quorate",
    ));
    this.#throwIfLeft();
    this.#mayHaveKeys = true;
    // The members do not write to the disk of this host.
    return { ...(await measureWith(load, [], job)), diskBytes: undefined };
  }

  /** Ends the load. The next measurement starts a new one. */
  async stop(): Promise<void> {
    const load = this.#load;
    await (await load?.catch(() => undefined))?.kill();
    if (this.#load === load) this.#load = undefined;
  }

  /** Ends the load for good, and deletes its keys. Never rejects: see `leftovers`. Can be called more than once. */
  leave(): Promise<void> {
    return (this.#leaving ??= this.#leave());
  }

  async #leave(): Promise<void> {
    try {
      await this.stop();
      for (let count = 0; count < MAX_DELETIONS && this.#mayHaveKeys; count += 1) {
        if (count > 0) await sleep(PAUSE_MS);
        const deleted = await this.#client.deletePrefix(this.prefix);
        if (count > 0 && deleted === 0) this.#mayHaveKeys = false;
      }
    } catch (error) {
      this.#problem = `: ${describeFailure(error)}`;
    }
    await this.#client.close();
  }

  #throwIfLeft(): void {
    if (this.#leaving !== undefined) throw new Error("the benchmark was interrupted");
  }
}
