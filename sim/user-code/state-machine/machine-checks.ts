/**
 * Checks of any state machine, by comparison with a new one that applies the golden log. `same-state`: each member returns
 * the same results and has the same state. `faithful-snapshots`: a state machine that is restored from a snapshot has the same state. `correct-results` and
 * `fresh-reads`: each client gets the result that belongs to its index.
 *
 * The state machines may be asynchronous, so the checks are queued and run in order.
 */

import type { AppliedBatch } from "../../simulator/safety/application-checks.ts";
import { idOf } from "../../simulator/schedule/schedule.ts";
import { isDeepStrictEqual } from "node:util";
import type { LogIndex } from "../../../src/core/types.ts";
import { messageOf } from "../../../src/raft/errors.ts";
import type { StateMachine } from "../../../src/raft/interfaces/state-machine.ts";
import type { Ghost, NodeView } from "../../simulator/safety/ghost.ts";
import { checkCommitted } from "../../simulator/safety/applied.ts";
import { innerOf, stateText } from "./definition-checks.ts";
import { fromText } from "../../../src/raft/codec/values.ts";
import { isObject } from "../../../src/raft/util/objects.ts";
import { differenceText, pathDifference } from "../difference.ts";
import { digestOf } from "./digest.ts";
import { kept, valueText, type CustomOperation } from "../operation.ts";
import type { CustomOptions } from "../options.ts";
import { Replays } from "./replays.ts";
import { NEVER, settles } from "../settles.ts";
import { snapshotUnderLoad } from "./snapshot-under-load.ts";

const BYTES_HINT = "if equal states can have different snapshots, pass a `digest`";

export class MachineChecks {
  readonly #ghost: Ghost;
  #options: CustomOptions;
  #replays: Replays;
  /** Snapshots that were found correct, by index. */
  readonly #verified = new Map<LogIndex, Buffer>();
  #queue: Promise<void> = Promise.resolve();
  /** Reports that the current check cannot finish. */
  #reportStuck: () => void = () => undefined;

  constructor(ghost: Ghost, options: CustomOptions) {
    this.#ghost = ghost;
    this.#options = options;
    this.#replays = new Replays(ghost.golden, options.stateMachine);
  }

  /** From now on, the members are compared with this code. It must be able to apply the whole log. */
  compareWith(machine: () => StateMachine): void {
    this.#options = { ...this.#options, stateMachine: machine };
    this.#replays = new Replays(this.#ghost.golden, machine);
  }

  onApplied(view: NodeView, { commands, results, observed }: AppliedBatch): void {
    if (!checkCommitted(this.#ghost, view, commands)) return;
    const copies = results.map(kept);
    this.#later("same-state", { id: idOf(view.slot), slot: view.slot }, async () => {
      for (const [at, { index }] of commands.entries()) {
        const expected = await this.#replays.resultAt(index);
        if (isDeepStrictEqual(copies[at], expected)) continue;
        return `returned ${valueText(copies[at])} for command ${index}, but a new state machine that applied the same commands returned ${valueText(expected)}${isObject(expected) ? `: ${pathDifference("result", copies[at], expected)}` : ""}${await this.#causeAt(index)}`;
      }
      const { index } = commands.at(-1) ?? { index: 0 };
      const { digest } = this.#options;
      if (digest === undefined) return undefined;
      const expected = digestOf(digest, await this.#replays.at(index));
      return isDeepStrictEqual(observed, expected)
        ? undefined
        : `has another state after command ${index} than a new state machine that applied the same commands: ${this.#contrast(observed, expected)}`;
    });
  }

  onSnapshot(view: NodeView, index: LogIndex, chunks: readonly Uint8Array[]): void {
    if (index > this.#ghost.golden.lastIndex) {
      const text = `${idOf(view.slot)} has a snapshot at ${index}, which is not committed`;
      return this.#ghost.report("faithful-snapshots", text, view.slot);
    }
    const bytes = Buffer.concat(chunks);
    this.#later("faithful-snapshots", { id: idOf(view.slot), slot: view.slot }, async () => {
      if (this.#verified.get(index)?.equals(bytes) === true) return undefined;
      const restored = await this.#restored(bytes);
      let problem = await this.#problemOf(bytes, restored, await this.#replays.at(index));
      // A definition has no snapshot code of its own, and a patch fits only the state for which it was made.
      if (innerOf(restored) === undefined)
        problem ??=
          (await this.#problemUnderLoad(restored, index)) ??
          (await this.#problemAfterRestart(index));
      if (problem === undefined) this.#verified.set(index, bytes);
      return problem === undefined ? undefined : `has a snapshot at ${index}${problem}`;
    });
  }

  /** `correct-results` and `fresh-reads`: compares the result of a client with the one at its index. */
  onAnswer({ request, index = 0, value, call, client }: CustomOperation): void {
    const isRead = request.type === "read";
    this.#later(
      isRead ? "fresh-reads" : "correct-results",
      { id: `c${client + 1}`, slot: undefined },
      async () => {
        // Until the log has `initial`, a member answers from that of its own release.
        const isReleasing = isRead && this.#options.rollsOut === true;
        if (isReleasing && innerOf(await this.#replays.at(index))?.header.version === 0)
          return undefined;
        const expected = isRead
          ? (await this.#replays.at(index)).query(request.query, index)
          : await this.#replays.resultAt(index);
        // An asynchronous query may read a newer state, so its answer cannot be compared.
        if (isRead && expected instanceof Promise) {
          await expected;
          return;
        }
        if (isDeepStrictEqual(value, kept(expected))) return undefined;
        return `received ${valueText(value)} at index ${index} for its ${call}, but a new state machine that applied the same commands returned ${valueText(expected)}${isRead ? "" : await this.#causeAt(index)}`;
      },
    );
  }

  /** Compares the final state of a member at rest with that of a new state machine. */
  onEnd(slot: number, machine: StateMachine): void {
    const { digest } = this.#options;
    const index = this.#ghost.golden.lastIndex;
    this.#later("same-state", { id: idOf(slot), slot }, async () => {
      const fresh = await this.#replays.at(index);
      if (digest === undefined) {
        const [found, expected] = [await bytesOf(machine), await bytesOf(fresh)];
        if (found.equals(expected)) return undefined;
        return `has a different snapshot at the end than a new state machine that applied the same commands: ${differenceText(found, expected)} (${BYTES_HINT})`;
      }
      const [found, expected] = [digestOf(digest, machine), digestOf(digest, fresh)];
      return isDeepStrictEqual(found, expected)
        ? undefined
        : `has another state at the end than a new state machine that applied the same commands: ${this.#contrast(found, expected)}`;
    });
  }

  /** Resolves when all queued checks are done. */
  settled(): Promise<void> {
    return this.#queue;
  }

  /** Returns whether all queued checks could finish. Must be called between two events. */
  async finished(): Promise<boolean> {
    const isFinished = await settles(this.#queue);
    if (!isFinished) this.#reportStuck();
    return isFinished;
  }

  /** Explains a wrong result, if the cause is known. */
  async #causeAt(index: LogIndex): Promise<string> {
    return (await this.#replays.isChangedLater(index))
      ? ". A later command has changed the result, because it is a reference into the state: return a copy"
      : "";
  }

  async #problemOf(
    bytes: Buffer,
    restored: StateMachine,
    expected: StateMachine,
  ): Promise<string | undefined> {
    const { digest } = this.#options;
    if (digest !== undefined) {
      const [found, wanted] = [digestOf(digest, restored), digestOf(digest, expected)];
      return isDeepStrictEqual(found, wanted)
        ? undefined
        : ` that restores another state than that of a new state machine that applied the same commands: ${this.#contrast(found, wanted)}`;
    }
    const ofFresh = await bytesOf(expected);
    if (!ofFresh.equals(bytes)) {
      return ` that differs from the one of a new state machine that applied the same commands: ${differenceText(bytes, ofFresh)} (${BYTES_HINT})`;
    }
    const again = await bytesOf(restored);
    if (again.equals(bytes)) return undefined;
    return `, but a state machine restored from it has a different snapshot: ${differenceText(again, bytes)} (${BYTES_HINT})`;
  }

  /** Reaches `index` like a member that restarts from the snapshot before. The faults of a run can prevent real restarts of this kind. */
  async #problemAfterRestart(index: LogIndex): Promise<string | undefined> {
    const [from, bytes] = [...this.#verified].findLast(([at]) => at < index) ?? [0];
    if (bytes === undefined) return undefined;
    const machine = await this.#restored(bytes);
    const text = `, but a state machine that restarts from the snapshot at ${from}`;
    for (let at = from + 1; at <= index; at += 1) {
      const entry = this.#ghost.golden.at(at)?.entry;
      if (entry?.kind !== "command") continue;
      const [result] = await machine.apply([
        { index: at, term: entry.term, time: entry.time, payload: new Uint8Array(entry.payload) },
      ]);
      const expected = await this.#replays.resultAt(at);
      if (!isDeepStrictEqual(kept(result), expected))
        return `${text} returns ${valueText(result)} instead of ${valueText(expected)} for command ${at}`;
    }
    const problem = await this.#problemOf(
      await bytesOf(machine),
      machine,
      await this.#replays.at(index),
    );
    return problem && `${text} gets one${problem}`;
  }

  /** Takes another snapshot of the restored state machine, with commands after each step. They must not change it. */
  async #problemUnderLoad(restored: StateMachine, index: LogIndex): Promise<string | undefined> {
    const { digest } = this.#options;
    const { golden } = this.#ghost;
    const chunks = await chunksOf(restored);
    const expected = Buffer.concat(chunks);
    const found = await snapshotUnderLoad(restored, { golden, index, steps: chunks.length });
    if (found.equals(expected)) return undefined;
    const text = ", but commands that are applied between its steps can change it";
    if (digest === undefined) return `${text}: ${differenceText(found, expected)}`;
    const state = digestOf(digest, await this.#restored(found));
    const wanted = digestOf(digest, await this.#restored(expected));
    return isDeepStrictEqual(state, wanted)
      ? undefined
      : `${text}: after a restore, ${this.#contrast(state, wanted)}`;
  }

  /** Names the first difference between two digests. */
  #contrast(found: unknown, expected: unknown): string {
    if (this.#options.digest !== stateText) return pathDifference("the digest", found, expected);
    try {
      const [one, other] = [found, expected].map((text) => fromText(text as string, "trusted"));
      return pathDifference("state", one, other);
    } catch {
      // The text of a state with cycles is not JSON.
      return pathDifference("the state", found, expected);
    }
  }

  async #restored(bytes: Buffer): Promise<StateMachine> {
    const machine = this.#options.stateMachine();
    await machine.restore(streamOf(bytes));
    return machine;
  }

  /** Queues a check. `check` returns a description of the problem, or `undefined`. `who` is its subject. */
  #later(
    property: string,
    who: { readonly id: string; readonly slot: number | undefined },
    check: () => Promise<string | undefined>,
  ): void {
    const report = (text: string): void =>
      this.#ghost.report(property, `${who.id} ${text}`, who.slot);
    const run = (): Promise<string | undefined> => {
      this.#reportStuck = () => report(`cannot be checked: its state machine waits for ${NEVER}`);
      return check();
    };
    this.#queue = this.#queue.then(run).then(
      (problem) => {
        if (problem !== undefined) report(problem);
      },
      (error: unknown) => report(`cannot be checked: ${messageOf(error)}`),
    );
  }
}

async function bytesOf(machine: StateMachine): Promise<Buffer> {
  return Buffer.concat(await chunksOf(machine));
}

async function chunksOf(machine: StateMachine): Promise<readonly Uint8Array[]> {
  const chunks: Uint8Array[] = [];
  for await (const chunk of machine.snapshot()) chunks.push(Buffer.from(chunk));
  return chunks;
}

/** Yields the bytes in two chunks, which a `restore` that expects a single chunk cannot read. */
async function* streamOf(bytes: Buffer): AsyncGenerator<Uint8Array> {
  const half = bytes.length >>> 1;
  if (half > 0) yield bytes.subarray(0, half);
  yield bytes.subarray(half);
}
