/**
 * The watermark of 0.4.0: up to which log index a member has shown its state to clients, and which commands it has refused. The replay can
 * tell from it whether it contradicts an answer that a client has received.
 *
 * Each line has a log index, and then the numbers of refused commands. A negative number means that the command may have succeeded earlier.
 */

import type { LogIndex } from "../../core/types.ts";
import type { MachineHost } from "../../raft/interfaces/hooks/supervised.ts";
import type { AppliedCommand } from "../../raft/interfaces/state-machine.ts";

type Position = Pick<AppliedCommand, "index" | "term">;

export class Watermark {
  /** The highest index that was shown, or `undefined` if that is unknown. */
  readonly index: LogIndex | undefined;
  readonly #host: MachineHost;
  readonly #refusals = new Set<number>();
  #isErased = false;

  constructor(host: MachineHost) {
    this.#host = host;
    const rows = host.watermark?.lines.map((line) => line.split(" ").map(Number)) ?? [];
    const last = rows.at(-1)?.[0] ?? Infinity;
    // Ignore a watermark beyond the end of the log: a tool may have cut the log.
    if (last > host.logAtStart.index || !rows.every((row) => row.every(Number.isSafeInteger)))
      return;
    this.index = last;
    for (const row of rows) for (const number of row.slice(1)) this.#refusals.add(number);
  }

  /** Returns whether an earlier process has shown the effect of this entry, or `undefined` if that is unknown. */
  wasShown({ index, term }: Position): boolean | undefined {
    const { logAtStart } = this.#host;
    // Such an entry comes from the log in a backup, so this member cannot know what the old cluster has shown.
    if (index <= this.#host.savedIndex()) return undefined;
    if (index > logAtStart.index || term > logAtStart.term) return false;
    return this.index === undefined ? undefined : index <= this.index;
  }

  /** Returns what an earlier process has answered to the command with this number, or `undefined` if that is unknown. */
  outcomeOf(entry: Position, number: number): "success" | "refusal" | undefined {
    if (this.wasShown(entry) !== true || this.#refusals.has(-number)) return undefined;
    return this.#refusals.has(number) ? "refusal" : "success";
  }

  /** Call it before the state after this entry is shown. This build writes no watermark, so the file would then claim too little. */
  onShown({ index }: Position): void {
    if (this.#isErased || index <= (this.index ?? 0)) return;
    this.#isErased = true;
    this.#host.watermark?.erase();
  }
}
