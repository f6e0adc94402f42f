/**
 * Runs a log storage on a disk with injected faults, and compares it with a simple model: arrays that are copied for each
 * write.
 */

import assert from "node:assert/strict";
import * as fc from "fast-check";
import type {
  Entry,
  EntryId,
  HardState,
  LoggedConfiguration,
  SnapshotMeta,
  Write,
} from "../../../src/core/types.ts";
import { RaftError } from "../../../src/raft/errors.ts";
import type { OpenedStorage } from "../../../src/raft/interfaces/storage.ts";
import { emptySnapshot } from "../../../src/core/log.ts";
import { LogStorage } from "../../../src/raft/storage/log/storage.ts";
import { FaultyDisk, type Call, type Crash, type Fate } from "../../support/faulty-disk.ts";
import { seededRandom } from "../../support/random.ts";
import { command, configuration, identity, write } from "./support.ts";

/** The expected content of the storage after a write. */
interface Model {
  readonly hardState: HardState;
  readonly snapshot: SnapshotMeta;
  readonly compacted: EntryId;
  /** All entries after `compacted`. */
  readonly entries: readonly Entry[];
}

export interface WorldOptions {
  readonly seed: number;
  readonly segmentBytes: number;
  readonly sectorBytes?: number;
}

/** A fault that is injected after a number of calls, counted from the fault before it. */
export interface Trouble {
  /** Kind of the calls that count: all, those that change names, or writes. */
  readonly on: "all" | "names" | "writes";
  readonly after: number;
  readonly fault: "kill" | "power" | "EIO" | "ENOSPC";
  /** The way to end the process if the fault itself does not end it. */
  readonly end: Crash | "close";
}

const COUNTED: Readonly<Record<Trouble["on"], ReadonlySet<Call["type"]>>> = {
  all: new Set(["list", "create", "open-file", "rename", "remove", "sync", "write", "read"]),
  names: new Set(["create", "rename", "remove", "sync"]),
  writes: new Set(["write"]),
};

/** An action on the storage. Its numbers are relative to the current content. */
export type Step =
  | { type: "append"; count: number; newTerm: boolean; change: boolean; size: number }
  | { type: "truncate"; back: number; count: number }
  | { type: "vote"; votedFor: string | undefined }
  | { type: "snapshot"; at: number; keep: number }
  | { type: "install"; beyond: number; conflict: boolean }
  | { type: "commit" }
  | { type: "stage" }
  | { type: "wait" }
  | { type: "reopen" }
  | { type: "crash"; lead: number; how: Crash }
  | { type: "trouble"; troubles: readonly Trouble[] };

const endings = fc.constantFrom("kill" as const, "power" as const, "close" as const);

const trouble: fc.Arbitrary<Trouble> = fc.record({
  on: fc.constantFrom("all" as const, "names" as const, "writes" as const),
  after: fc.oneof(fc.nat(3), fc.nat(40)),
  fault: fc.constantFrom("kill" as const, "power" as const, "EIO" as const, "ENOSPC" as const),
  end: endings,
});

export const worlds: fc.Arbitrary<WorldOptions> = fc.record({
  seed: fc.nat(),
  segmentBytes: fc.constantFrom(8192, 8192, 12_288, 65_536),
  sectorBytes: fc.constantFrom(512, 512, 4096),
});

export const steps: fc.Arbitrary<readonly Step[]> = fc.array(
  fc.oneof(
    {
      weight: 6,
      arbitrary: fc.record({
        type: fc.constant("append" as const),
        count: fc.integer({ min: 1, max: 6 }),
        newTerm: fc.boolean(),
        change: fc.boolean(),
        // Some entries are longer than a segment.
        size: fc.constantFrom(0, 10, 10, 100, 1000, 50_000, 140_000),
      }),
    },
    {
      weight: 3,
      arbitrary: fc.record({
        type: fc.constant("truncate" as const),
        back: fc.integer({ min: 0, max: 8 }),
        count: fc.integer({ min: 0, max: 3 }),
      }),
    },
    fc.record({
      type: fc.constant("vote" as const),
      votedFor: fc.constantFrom("a", "b", undefined),
    }),
    {
      weight: 2,
      arbitrary: fc.record({
        type: fc.constant("snapshot" as const),
        at: fc.nat(10),
        keep: fc.nat(4),
      }),
    },
    fc.record({
      type: fc.constant("install" as const),
      beyond: fc.nat(4),
      conflict: fc.boolean(),
    }),
    fc.record({ type: fc.constant("commit" as const) }),
    fc.record({ type: fc.constant("stage" as const) }),
    fc.record({ type: fc.constant("wait" as const) }),
    fc.record({ type: fc.constant("reopen" as const) }),
    {
      weight: 2,
      arbitrary: fc.record({
        type: fc.constant("crash" as const),
        lead: fc.nat(60),
        how: fc.constantFrom("kill" as const, "power" as const),
      }),
    },
    {
      weight: 2,
      arbitrary: fc.record({
        type: fc.constant("trouble" as const),
        troubles: fc.array(trouble, { minLength: 1, maxLength: 3 }),
      }),
    },
  ),
  { maxLength: 40 },
);

/** Applies each action to a storage and to the model. */
export class LogWorld {
  readonly disk: FaultyDisk;
  readonly #options: WorldOptions;
  #storage: LogStorage;
  /** The expected states after each write since the last start. The first one is the state at the start. */
  #models: Model[] = [initialModel()];
  /** Sequence number of the last acknowledged write. */
  #acknowledged = 0;
  #pending: Promise<unknown>[] = [];
  #snapshots = 0;
  #terms = 0;
  #troubles: Trouble[] = [];
  #callsSinceFault = 0;
  /** The way to end the process. The first injected fault sets it; before that no call may fail. */
  #end: Trouble["end"] | undefined;
  /** Number of injected faults. */
  faults = 0;

  constructor(options: WorldOptions) {
    this.#options = options;
    this.disk = new FaultyDisk(seededRandom(options.seed), options.sectorBytes);
    this.disk.decide = (call) => this.#fateOf(call);
    this.#storage = this.newStorage();
  }

  get model(): Model {
    return this.#models.at(-1) ?? initialModel();
  }

  get storage(): LogStorage {
    return this.#storage;
  }

  newStorage(disk = this.disk): LogStorage {
    return new LogStorage(disk.folder(), { segmentBytes: this.#options.segmentBytes });
  }

  /** Adds faults to those that are still pending. */
  expect(troubles: readonly Trouble[]): void {
    this.#troubles.push(...troubles);
  }

  /** Opens the storage, again and again if injected faults make it fail, and compares its content with the model. */
  async open(): Promise<void> {
    for (;;) {
      try {
        const opened = await this.#storage.open(identity);
        // A crash can remove only complete writes, only at the end, and none that was acknowledged.
        const survivor = this.#survivors.find((model) => isSame(opened, model));
        assert.ok(survivor !== undefined, describeMismatch(opened, this.#survivors));
        this.#models = [survivor];
        this.#acknowledged = 0;
        await this.#checkEntries();
        return;
      } catch (error) {
        this.#throwIfNotInjected(error);
      }
      await this.#renew();
    }
  }

  write(fields: Partial<Omit<Write, "sequence">>, next: Model): void {
    const sequence = this.#models.length;
    this.#models.push(next);
    this.#pending.push(
      this.#storage.write(write(sequence, fields)).then(
        () => (this.#acknowledged = Math.max(this.#acknowledged, sequence)),
        (error: unknown) => this.#throwIfNotInjected(error),
      ),
    );
  }

  get newestTerm(): number {
    return this.#terms;
  }

  /** Returns a term above all earlier ones, so that an index and a term always identify one entry. */
  newTerm(): number {
    this.#terms += 1;
    return this.#terms;
  }

  async stage(): Promise<string> {
    this.#snapshots += 1;
    const id = `snapshot-${this.#snapshots}`;
    try {
      for (const [chunk, text] of [id, "end"].entries())
        await this.#storage.stageChunk(id, chunk, Buffer.from(text));
    } catch (error) {
      this.#throwIfNotInjected(error);
    }
    return id;
  }

  /** Waits for all writes. Restarts the storage if an injected fault has stopped it. */
  async wait(): Promise<void> {
    await this.#settle();
    try {
      if (this.#end === undefined) return await this.#checkEntries();
    } catch (error) {
      this.#throwIfNotInjected(error);
    }
    return await this.#restart();
  }

  async reopen(): Promise<void> {
    await this.#settle();
    await this.#restart();
  }

  /** Continues for `lead` steps of the promise queue, then simulates a crash. */
  async crash(lead: number, how: Crash): Promise<void> {
    for (let step = 0; step < lead; step += 1) await Promise.resolve();
    this.#end = how;
    await this.#restart();
  }

  /** Cancels all pending faults, and reads everything once more after a power failure. */
  async finish(): Promise<void> {
    this.#troubles = [];
    await this.wait();
    await this.crash(0, "power");
    await this.#storage.close();
    assert.equal(this.disk.openFiles, 0, "all files are closed");
    assert.deepEqual(this.disk.violations, []);
  }

  get #survivors(): readonly Model[] {
    return this.#models.slice(this.#acknowledged);
  }

  async #settle(): Promise<void> {
    await Promise.all(this.#pending.splice(0));
  }

  async #restart(): Promise<void> {
    await this.#renew();
    await this.open();
  }

  async #renew(): Promise<void> {
    const end = this.#end ?? "close";
    if (end === "close") {
      await this.#storage.close().catch((error: unknown) => this.#throwIfNotInjected(error));
      assert.equal(this.disk.openFiles, 0, "all files are closed");
    } else if (this.disk.isOpen) {
      // The fault may have crashed the disk already.
      this.disk.crash(end);
    }
    await this.#settle();
    this.#end = undefined;
    this.#storage = this.newStorage();
  }

  /** Rethrows errors that no injected fault explains. Corruption is never injected, so it is always an error. */
  #throwIfNotInjected(error: unknown): void {
    const isCorrupt = error instanceof RaftError && error.code === "RAFT_CORRUPT";
    if (error instanceof assert.AssertionError || isCorrupt || this.#end === undefined) throw error;
  }

  #fateOf({ type }: Call): Fate {
    const [next] = this.#troubles;
    if (next === undefined || !COUNTED[next.on].has(type)) return { type: "done" };
    this.#callsSinceFault += 1;
    if (this.#callsSinceFault <= next.after) return { type: "done" };
    this.#troubles.shift();
    this.#callsSinceFault = 0;
    this.faults += 1;
    const { fault, end } = next;
    if (fault === "kill" || fault === "power") {
      this.#end = fault;
      return { type: "crash", how: fault };
    }
    this.#end ??= end;
    return { type: "fails", code: fault };
  }

  /** Opens a storage and compares all of its content with a model. */
  async check(storage: LogStorage, model: Model = this.model): Promise<void> {
    const opened = await storage.open(identity);
    assert.ok(isSame(opened, model), describeMismatch(opened, [model]));
    await this.#checkEntries(storage, model);
  }

  /** Reads all entries in small pieces, and the snapshot, and compares them with the model. */
  async #checkEntries(storage = this.#storage, model = this.model): Promise<void> {
    const { entries, snapshot } = model;
    let from = entries[0]?.index ?? 1;
    const to = from + entries.length - 1;
    const found: string[] = [];
    while (from <= to) {
      const read = await storage.readEntries({ from, to, maxBytes: 60_000 });
      found.push(...read.map(nameOf));
      from += read.length;
    }
    assert.deepEqual(found, entries.map(nameOf));
    if (snapshot.id !== "") {
      const chunk = await storage.readChunk(snapshot.id, 0);
      assert.equal(Buffer.from(chunk ?? "").toString(), snapshot.id);
      assert.equal(await storage.readChunk(snapshot.id, 2), undefined);
    }
  }
}

function initialModel(): Model {
  return {
    hardState: { currentTerm: 0, votedFor: undefined, commitIndex: 0, promiseMs: 0 },
    snapshot: emptySnapshot,
    compacted: { term: 0, index: 0 },
    entries: [],
  };
}

function lastOf({ entries, compacted }: Model): EntryId {
  const last = entries.at(-1);
  return last === undefined ? compacted : { term: last.term, index: last.index };
}

export async function perform(world: LogWorld, step: Step): Promise<void> {
  const { model } = world;
  switch (step.type) {
    case "append":
      return append(world, model, step);
    case "truncate":
      return truncate(world, model, step);
    case "vote": {
      const hardState = {
        ...model.hardState,
        currentTerm: model.hardState.currentTerm + 1,
        votedFor: step.votedFor,
      };
      return world.write({ hardState }, { ...model, hardState });
    }
    case "commit": {
      const hardState = { ...model.hardState, commitIndex: lastOf(model).index };
      return world.write({ hardState }, { ...model, hardState });
    }
    case "snapshot":
      return await takeSnapshot(world, model, step);
    case "install":
      return await installSnapshot(world, model, step);
    case "stage":
      await world.stage();
      return undefined;
    case "wait":
      return await world.wait();
    case "reopen":
      return await world.reopen();
    case "crash":
      return await world.crash(step.lead, step.how);
    case "trouble":
      return world.expect(step.troubles);
    default:
      throw new Error("unknown step");
  }
}

function append(world: LogWorld, model: Model, step: Step & { type: "append" }): void {
  const { term } = lastOf(model);
  // After a truncation the last term cannot continue, because it had other entries at these indexes.
  const isOver = term === 0 || term !== world.newestTerm;
  const added = entriesAfter(
    { ...lastOf(model), term: step.newTerm || isOver ? world.newTerm() : term },
    step.count,
    step.size,
  );
  const last = added.at(-1);
  if (step.change && last !== undefined) {
    added[added.length - 1] = configuration(last.index, last.term, ["a", `n${last.index}`]);
  }
  world.write({ entries: added }, { ...model, entries: [...model.entries, ...added] });
}

function truncate(world: LogWorld, model: Model, step: Step & { type: "truncate" }): void {
  const floor = model.snapshot.lastIncluded.index + 1;
  const truncateFrom = Math.max(floor, lastOf(model).index - step.back);
  const kept = model.entries.filter(({ index }) => index < truncateFrom);
  const last = lastOf({ ...model, entries: kept });
  const added = entriesAfter({ ...last, term: world.newTerm() }, step.count, 10);
  world.write({ truncateFrom, entries: added }, { ...model, entries: [...kept, ...added] });
}

async function takeSnapshot(
  world: LogWorld,
  model: Model,
  step: Step & { type: "snapshot" },
): Promise<void> {
  const entry = model.entries[step.at];
  if (entry === undefined || entry.index <= model.snapshot.lastIncluded.index) return;
  const snapshot: SnapshotMeta = {
    id: await world.stage(),
    lastIncluded: { term: entry.term, index: entry.index },
    time: entry.time,
    configuration:
      configurationsOf(model).findLast(({ index }) => index <= entry.index) ??
      emptySnapshot.configuration,
  };
  const boundary = model.entries.find(({ index }) => index === entry.index - step.keep);
  const compactTo =
    boundary === undefined ? undefined : { term: boundary.term, index: boundary.index };
  const compacted = compactTo ?? model.compacted;
  const entries = model.entries.filter(({ index }) => index > compacted.index);
  world.write({ snapshot, compactTo }, { ...model, snapshot, compacted, entries });
}

async function installSnapshot(
  world: LogWorld,
  model: Model,
  step: Step & { type: "install" },
): Promise<void> {
  const last = lastOf(model);
  const base = model.snapshot.lastIncluded.index;
  const index = step.conflict ? Math.max(base + 1, last.index - 1) : last.index + step.beyond + 1;
  const lastIncluded = { term: world.newTerm(), index };
  const configurationAtSnapshot = configuration(index, lastIncluded.term, ["a", "s"]).configuration;
  const snapshot: SnapshotMeta = {
    id: await world.stage(),
    lastIncluded,
    time: index * 10,
    configuration: { index, configuration: configurationAtSnapshot },
  };
  const truncateFrom = last.index > index ? index + 1 : undefined;
  const added = entriesAfter(lastIncluded, step.beyond, 10);
  world.write(
    { snapshot, truncateFrom, compactTo: lastIncluded, entries: added },
    { ...model, snapshot, compacted: lastIncluded, entries: added },
  );
}

function entriesAfter({ term, index: last }: EntryId, count: number, size: number): Entry[] {
  return Array.from({ length: count }, (_, n) => {
    const index = last + 1 + n;
    return command(index, term, `${index}:${term}`.padEnd(size, "."));
  });
}

function nameOf(entry: Entry): string {
  const payload = entry.kind === "command" ? Buffer.from(entry.payload).toString() : "";
  return `${entry.index}:${entry.term}:${entry.time}:${entry.kind} ${payload.length} ${payload.slice(0, 12)}`;
}

function configurationsOf({ snapshot, entries }: Model): LoggedConfiguration[] {
  const logged = entries.flatMap((entry) =>
    entry.kind === "configuration" && entry.index > snapshot.lastIncluded.index
      ? [{ index: entry.index, configuration: entry.configuration }]
      : [],
  );
  return [snapshot.configuration, ...logged];
}

/** Returns the state that the storage must report for this model. */
function stateOf(model: Model): OpenedStorage["state"] {
  const { hardState, snapshot, compacted, entries } = model;
  const runs = entries
    .filter((entry, n) => entry.term !== entries[n - 1]?.term)
    .map(({ term, index }) => ({ term, firstIndex: index }));
  return {
    hardState,
    snapshot,
    compacted,
    lastIndex: lastOf(model).index,
    lastTime: entries.at(-1)?.time ?? snapshot.time,
    runs,
    configurations: configurationsOf(model),
  };
}

function isSame({ state }: OpenedStorage, model: Model): boolean {
  return JSON.stringify(state) === JSON.stringify(stateOf(model));
}

function describeMismatch({ state }: OpenedStorage, models: readonly Model[]): string {
  const expected = models.map((model) => JSON.stringify(stateOf(model))).join("\n  ");
  return `found\n  ${JSON.stringify(state)}\nexpected one of\n  ${expected}\n`;
}
