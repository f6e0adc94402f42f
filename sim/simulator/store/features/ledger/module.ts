/**
 * The module that the members of a simulation run, in two versions. Its commands use the clock and random numbers, so no two runs of a call
 * are equal. A run that writes also writes a receipt. So the history of the keys shows which runs have taken effect, and what they had read.
 */

/* oxlint-disable no-restricted-globals, no-restricted-properties -- commands use `Date` and `Math.random`, which the simulation replaces */

import { rejection } from "../../../../../src/raft/errors.ts";
import type { Clock } from "../../../../../src/raft/interfaces/clock.ts";
import { defineModule, table } from "../../../../../src/store/modules/protocol/define-module.ts";
import type {
  CommandContext,
  Module,
  QueryContext,
  TableDefinition,
} from "../../../../../src/store/modules/protocol/define-module.ts";
import type { StoreOptions } from "../../../../../src/store/member/kv-store.ts";
import { pause } from "../../../../../src/raft/util/scope.ts";
import { Rng } from "../../../util/random.ts";

export const LEDGER_PREFIX = "ledger/";
export const CELL_PREFIX: string = `${LEDGER_PREFIX}cells/`;
export const CELLS: readonly string[] = ["a", "b", "c"];

/** Only the services that embed the members write these rows, so that their queries often meet a recent change or a flush. */
export const NOTE_PREFIX: string = `${LEDGER_PREFIX}notes/`;

/** The keys that have the last receipts. No command reads them, so they cause no conflicts. With only one, no two runs could share an entry. */
export const RECEIPT_KEYS: readonly string[] = [0, 1, 2, 3].map(
  (at) => `${LEDGER_PREFIX}receipts/${at}`,
);

/** The queue for the jobs of commands. It has no worker, so the jobs stay. */
export const LEDGER_QUEUE = "ledger";

/** The `version` that the module declares after a deployment. Before that it has none. */
export const DEPLOYED = 7;

/** Commands and queries report the `version` of their code as the label of this cell, which does not exist. */
export const VERSION_CELL = "version";

/** The labels of some cells, with `null` for an absent one. */
export type Labels = Readonly<Record<string, string | null>>;

/** The argument of a command. */
export interface Plan {
  /** Identifies the call. */
  readonly id: string;
  readonly reads: readonly string[];
  readonly writes: readonly { readonly cell: string; readonly change: Change }[];
  readonly addsJob: boolean;
  /** When the command throws after its writes. With "if taken", it throws if a cell that it has read exists. */
  readonly throws: "never" | "always" | "if taken";
}

export type Change = "small" | "large" | "delete";

/** Describes one run of a command. It is the result, the receipt, and a field of the error. */
export interface Run {
  readonly id: string;
  /** Consists of the id, the version of the module, the time and a random number. It is the label of the writes, and the data of the job. */
  readonly stamp: string;
  readonly read: Labels;
  readonly written: Labels;
  readonly addsJob: boolean;
}

/** The error that a command throws on purpose. */
class Declined extends Error {
  override readonly name = "Declined";
  readonly run: Run;

  constructor(run: Run) {
    super(`${run.id} is declined`);
    this.run = run;
  }
}

/** The value of a cell. Each label is written only once. */
export type Cell = { filler: string; label: string };

/** Conditions contain only the log index or a hash of a large value. Large values differ only at their end. */
const LARGE_FILLER = ".".repeat(1500);

type Tables = {
  cells: TableDefinition<Cell>;
  receipts: TableDefinition<Run>;
  notes: TableDefinition<Cell>;
};
type Command = (context: CommandContext<Tables>, plan: Plan) => Run;
type Queries = {
  look(context: QueryContext<Tables>): Labels;
  scan(context: QueryContext<Tables>, pauseMs: number): Promise<Labels>;
  notes(context: QueryContext<Tables>, pauseMs: number, byKey?: boolean): Promise<Labels>;
};

/** Version 2 of the module, which clients use. Version 1 lacks the command `amend`. */
export type Ledger = Module<Tables, { change: Command; amend: Command }, Queries>;

/** Returns version 2 of the module. Its queries wait with `clock`. */
export function ledgerOf(clock: Clock, version?: number): Ledger {
  const change = commandOf(2, version);
  return defineModule("ledger", {
    ...partsOf(clock, version),
    version,
    commands: { change, amend: change },
  });
}

/** Returns the options of a member that starts now, with either version of the module. */
export function ledgerOptions(
  slot: number,
  clock: Clock,
  isDeployed: boolean,
  mayBeOld: boolean,
): Pick<StoreOptions, "modules" | "runCommands"> {
  // The clocks of the nodes begin at times that depend on the seed.
  const rng = new Rng(Math.floor(clock.now()), `machine of node ${slot}`);
  const module =
    rng.chance(500_000) && mayBeOld
      ? defineModule("ledger", { ...partsOf(clock), commands: { change: commandOf(1) } })
      : ledgerOf(clock);
  return {
    modules: [isDeployed ? ledgerOf(clock, DEPLOYED) : module],
    runCommands(run) {
      const { random } = Math;
      Math.random = () => rng.fraction();
      try {
        run();
      } finally {
        Math.random = random;
      }
    },
  };
}

/** Returns whether a run that does not throw changes the store. */
export function hasEffect({ written, addsJob }: Pick<Run, "written" | "addsJob">): boolean {
  return addsJob || Object.keys(written).length > 0;
}

export function cellWith(label: string, change: Change): Cell {
  return { filler: change === "large" ? LARGE_FILLER : "", label };
}

export function labelOf(cell: unknown): string | null {
  return (cell as Cell | undefined)?.label ?? null;
}

function commandOf(variant: number, version = 0): Command {
  return ({ cells, receipts, enqueue }, { id, reads, writes, addsJob, throws }) => {
    const stamp = `${id}/v${variant}/${Date.now()}/${Math.floor(Math.random() * 1e6)}`;
    const read: Record<string, string | null> = {};
    for (const cell of reads) {
      const found = cells.get(cell);
      read[cell] = labelOf(found);
      if (found !== undefined) found.label = "changed in place";
    }
    const written: Record<string, string | null> = {};
    for (const { cell, change } of writes) {
      if (change === "delete") cells.delete(cell);
      else cells.set(cell, cellWith(stamp, change));
      written[cell] = change === "delete" ? null : stamp;
      if (labelOf(cells.get(cell)) !== written[cell])
        throw rejection("RAFT_INTERNAL", "a command does not read its own write");
    }
    const run = { id, stamp, read: { ...read, [VERSION_CELL]: String(version) }, written, addsJob };
    if (addsJob) enqueue(LEDGER_QUEUE, stamp);
    if (hasEffect(run)) receipts.set(`${id.charCodeAt(id.length - 1) % RECEIPT_KEYS.length}`, run);
    const isTaken = Object.values(read).some((label) => label !== null);
    if (throws === "always" || (throws === "if taken" && isTaken)) throw new Declined(run);
    return run;
  };
}

/** Returns the parts that both versions have. */
function partsOf(
  clock: Clock,
  version = 0,
): { readonly tables: Tables; readonly queries: Queries } {
  /** Reads one cell, waits so that the member applies other entries, and reads the others as a range or by key. */
  const scan = async (
    cells: QueryContext<Tables>["cells"],
    pauseMs: number,
    byKey = false,
  ): Promise<Labels> => {
    const [first = "", ...others] = CELLS;
    const labels: Record<string, string | null> = { [first]: labelOf(cells.get(first)) };
    await pause(clock, pauseMs);
    for (const cell of others) labels[cell] = byKey ? labelOf(cells.get(cell)) : null;
    const range = byKey
      ? { entries: [] }
      : await cells.range({ start: others[0], reverse: pauseMs % 2 === 1 });
    for (const { key, value } of range.entries) labels[key] = value.label;
    return { ...labels, [VERSION_CELL]: String(version) };
  };
  return {
    tables: { cells: table<Cell>(), receipts: table<Run>(), notes: table<Cell>() },
    queries: {
      look: ({ cells }) => ({
        ...Object.fromEntries(CELLS.map((cell) => [cell, labelOf(cells.get(cell))])),
        [VERSION_CELL]: String(version),
      }),
      scan: async ({ cells }, pauseMs) => await scan(cells, pauseMs),
      notes: async ({ notes }, pauseMs, byKey) => await scan(notes, pauseMs, byKey),
    },
  };
}
