/**
 * Implements the `reload` option of `embed`. After each change, a development server reruns the file that calls `embed`. Next.js also
 * runs several copies of that file at the same time. So all calls get the same client, and only the code of the application is replaced.
 * Otherwise each reload would leave a worker with old code running (bullmq#1720).
 */

import { isDeepStrictEqual } from "node:util";
import type { Logger } from "../../raft/interfaces/logger.ts";
import type { Client } from "../client/client.ts";
import type { InProcessReads } from "../client/in-process-reads.ts";
import type { Module } from "../modules/protocol/define-module.ts";
import { withOptions } from "../../raft/util/check-options.ts";
import type { EmbedOptions, Settings } from "./options.ts";
import type { Supervisor } from "./supervisor.ts";

/** The client and its parts, as created by the first call of `embed`. */
export interface Started<Db extends Client> {
  readonly db: Db;
  readonly reads: InProcessReads;
  readonly supervisor: Supervisor;
  readonly logger: Logger;
}

type Stoppable = { readonly signal?: AbortSignal | undefined };
type Calls = Record<string, (...all: unknown[]) => unknown>;

/** Key of the global map from data folder to client. The map is global because a development server can also reload this package. */
const CLIENTS = Symbol.for("quorate.reload");

/** Reloads the code of the folder's open client, or calls `start` if this process has no such client. Calls run one at a time. */
export function reloading<Db extends Client>(
  options: EmbedOptions,
  settings: Settings,
  start: () => Promise<Started<Db>>,
): Promise<Db> {
  const shared = globalThis as { [CLIENTS]?: Map<unknown, Promise<Reloader<Db> | undefined>> };
  const clients = (shared[CLIENTS] ??= new Map());
  let reloader: Reloader<Db> | undefined;
  const takeTurn = async (): Promise<Db> => {
    reloader = await clients.get(settings.data);
    if (reloader !== undefined && reloader.closed === undefined)
      return reloader.reload(options, settings);
    await reloader?.closed;
    reloader = new Reloader(await start(), options, settings);
    return reloader.db;
  };
  const result = takeTurn();
  clients.set(
    settings.data,
    Promise.allSettled([result]).then(() => reloader),
  );
  return result;
}

class Reloader<Db extends Client> {
  readonly db: Db;
  closed: Promise<void> | undefined;
  readonly #reads: InProcessReads;
  readonly #supervisor: Supervisor;
  readonly #logger: Logger;
  readonly #options: EmbedOptions;
  #modules: Settings["modules"];
  /** The controllers that stop the current worker, cron job or election candidate, by name. */
  readonly #running = new Map<string, AbortController>();
  /** All modules that were passed to `use`, and their names. */
  readonly #seen = new WeakSet<Module>();
  readonly #names = new Set<string>();
  /** The latest restart of the member. Cleared when the restart has succeeded. */
  #restarting: Promise<void> | undefined;

  constructor(
    { db, reads, supervisor, logger }: Started<Db>,
    options: EmbedOptions,
    { modules }: Settings,
  ) {
    this.db = db;
    this.#reads = reads;
    this.#supervisor = supervisor;
    this.#logger = logger;
    this.#options = options;
    this.#modules = modules;
    this.#intercept(db);
  }

  async reload(options: EmbedOptions, { modules }: Settings): Promise<Db> {
    if (!isDeepStrictEqual(fixedPartOf(options), fixedPartOf(this.#options)))
      this.#logger.warn(
        "a reload replaces only the modules: restart the process to change other options of embed",
      );
    if (isProduction()) {
      if (!this.#supervisor.hasSameModules(modules))
        this.#logger.warn(
          "the modules of this call are ignored, because NODE_ENV is production and an earlier call has others",
        );
      return this.db;
    }
    if (this.#running.size > 0)
      this.#logger.info(`a reload stops ${[...this.#running.keys()].join(", ")}`);
    for (const running of this.#running.values()) running.abort();
    this.#running.clear();
    const hadModules = this.#modules !== undefined;
    this.#modules = modules;
    if (hadModules || modules !== undefined) await this.#restart();
    return this.db;
  }

  /** Wraps the client's methods to handle reloads. A file that calls them can be reloaded without the file that calls `embed`. */
  #intercept(db: Client): void {
    const [queue, cron, election] = [db.queue.bind(db), db.cron.bind(db), db.election.bind(db)];
    const [use, close] = [db.use.bind(db), db.close.bind(db)];
    db.queue = (name: string) => {
      const result = queue(name);
      const work = result.work.bind(result);
      result.work = (handler, options) =>
        work(handler, this.#replacing(`the worker of ${result.name}`, options));
      return result;
    };
    db.cron = (name, times, handler, options) =>
      cron(name, times, handler, this.#replacing(`the cron job ${name}`, options));
    db.election = (name, settings) => {
      const result = election(name, settings);
      const run = result.run.bind(result);
      result.run = (call, options) =>
        run(call, this.#replacing(`the candidate for ${name}`, options));
      return result;
    };
    db.use = (module, options) => {
      const calls = use(module, options);
      this.#onModule(module);
      const waiting = Object.entries(calls as Calls).map(([name, call]) => [
        name,
        (...all: unknown[]) => this.#restarting?.then(() => call(...all)) ?? call(...all),
      ]);
      return Object.fromEntries(waiting) as typeof calls;
    };
    db.close = (...options: []) => {
      const closing = close(...options);
      // Invalid options close nothing.
      this.closed = closing.catch(() => void (this.closed = undefined));
      return closing;
    };
  }

  /** Stops the former work with this name. Returns the options for the new work. */
  #replacing<Options extends Stoppable>(name: string, options: Options | undefined): Options {
    const own = new AbortController();
    this.#running.get(name)?.abort();
    this.#running.set(name, own);
    const signal = AbortSignal.any([own.signal, options?.signal ?? own.signal]);
    return withOptions(options, { signal });
  }

  /**
   * Restarts the member if a module's code may have changed. A second module with the same name shows that its file was reloaded,
   * perhaps because an import changed after the last restart.
   */
  #onModule(module: Module): void {
    if (this.#seen.has(module) || typeof this.#modules !== "string" || isProduction()) return;
    this.#seen.add(module);
    // The calls of the module reject with the error.
    if (this.#names.has(module.name) || !this.#supervisor.hasSameModules())
      this.#restart().catch(() => undefined);
    this.#names.add(module.name);
  }

  #restart(): Promise<void> {
    // Files that have not run again still have the old modules.
    this.#reads.runsQueries = false;
    const restart = (): Promise<void> => this.#supervisor.restart(this.#modules);
    const restarting = (this.#restarting?.then(restart, restart) ?? restart()).then(() => {
      if (this.#restarting === restarting) this.#restarting = undefined;
    });
    this.#restarting = restarting;
    return restarting;
  }
}

/** Returns whether `NODE_ENV` is `production`. There, a repeated `embed` call comes from a copy of the same file and stops nothing. */
function isProduction(): boolean {
  return process.env["NODE_ENV"] === "production";
}

function fixedPartOf(options: EmbedOptions): EmbedOptions {
  return { ...options, modules: undefined, logger: undefined };
}
