/**
 * Takes a snapshot of a state machine while commands are applied to it.
 *
 * Members do the same (`cluster/slow-machine.ts`), but only with the commands of the clients, which are too few for all
 * steps of a large state.
 */

import type { LogIndex } from "../../../src/core/types.ts";
import type { AppliedCommand, StateMachine } from "../../../src/raft/interfaces/state-machine.ts";
import type { GoldenLog } from "../../simulator/safety/ghost.ts";

/** Maximum number of log entries before and after the snapshot from which the commands are taken. */
const MAX_ENTRIES = 500;
/** Minimum number of repeated commands per snapshot, because a small state has few steps. */
const MIN_REPEATED = 30;
/** Maximum total size of the repeated commands per snapshot, because each of them can make the state larger. */
const MAX_REPEATED_BYTES = 16 * 1024 * 1024;
/**
 * Maximum number of microtasks for which a step waits until a command is applied. An `apply` that waits for the end of
 * the snapshot is slow, but correct.
 */
const MAX_MICROTASKS = 100;

export interface Load {
  readonly golden: GoldenLog;
  /** Log index of the state machine's state. */
  readonly index: LogIndex;
  /** Number of steps after which commands are applied. It limits a snapshot that grows with each command. */
  readonly steps: number;
}

/**
 * Returns the bytes of a snapshot. At least one command is applied after each step, or only after some steps if the
 * commands are very large. The state machine cannot be used afterwards, because its state matches no log.
 */
export async function snapshotUnderLoad(machine: StateMachine, load: Load): Promise<Buffer> {
  const batches = batchesFor(load);
  const chunks: Uint8Array[] = [];
  const state = { isApplying: false };
  const apply = async (commands: readonly AppliedCommand[]): Promise<void> => {
    state.isApplying = true;
    try {
      await machine.apply(commands);
    } catch {
      // The state machine may rely on a workload that never repeats a command.
    }
    state.isApplying = false;
  };
  for await (const chunk of machine.snapshot()) {
    chunks.push(Buffer.from(chunk));
    if (state.isApplying) continue;
    const { value: commands = [] } = batches.next();
    if (commands.length > 0) void apply(commands);
    for (let turn = 0; state.isApplying && turn < MAX_MICROTASKS; turn += 1)
      await Promise.resolve();
  }
  return Buffer.concat(chunks);
}

/**
 * Yields the commands for each step. Those that follow the snapshot in the log are spread over all steps. Each step also
 * repeats an earlier command, because a large state has more steps than a run has commands.
 */
function* batchesFor({
  golden,
  index,
  steps,
}: Load): Generator<readonly AppliedCommand[], undefined> {
  const later = payloadsIn(golden, index + 1, index + MAX_ENTRIES);
  const earlier = payloadsIn(golden, index - MAX_ENTRIES + 1, index);
  const bytes = earlier.reduce((sum, { length }) => sum + length, 0);
  const maxRepeats = Math.floor((MAX_REPEATED_BYTES * earlier.length) / Math.max(1, bytes));
  const repeats = Math.min(Math.max(MIN_REPEATED, steps), maxRepeats);
  const { term, time } = golden.at(golden.lastIndex)?.entry ?? { term: 0, time: 0 };
  let last = index;
  for (let step = 0; step < steps; step += 1) {
    const payloads = [
      ...shareOf(earlier, repeats, step, steps),
      ...shareOf(later, later.length, step, steps),
    ];
    yield payloads.map((payload) => {
      last += 1;
      return { index: last, term, time, payload: new Uint8Array(payload) };
    });
  }
}

/**
 * Returns the items for one step if `count` items are spread evenly over all steps. After the last item, the first one
 * follows again.
 */
function shareOf<Item>(items: readonly Item[], count: number, step: number, steps: number): Item[] {
  const share: Item[] = [];
  const end = Math.floor((count * (step + 1)) / steps);
  for (let nth = Math.floor((count * step) / steps); nth < end; nth += 1) {
    const at = nth % items.length;
    share.push(...items.slice(at, at + 1));
  }
  return share;
}

/** The commands from index `first` to `last`, as far as they are committed. */
function payloadsIn(golden: GoldenLog, first: LogIndex, last: LogIndex): readonly Uint8Array[] {
  const payloads: Uint8Array[] = [];
  for (let at = Math.max(1, first); at <= Math.min(last, golden.lastIndex); at += 1) {
    const entry = golden.at(at)?.entry;
    if (entry?.kind === "command") payloads.push(entry.payload);
  }
  return payloads;
}
