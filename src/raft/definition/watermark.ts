/**
 * Remembers up to which log index earlier processes of a member have shown their state to clients (the watermark), and which commands they have
 * refused. A replay with other code can then tell whether it contradicts an answer that a client has received.
 *
 * Simpler designs fail. A mark in later log entries would miss the last acknowledged commands. A list of past exceptions would miss the commands
 * that are stored but not applied yet. Syncing the file for each answer would double the latency. So the file survives the end of a process, but
 * not a power cut, after which every entry of the log counts as "perhaps applied".
 *
 * Each line of the file has a log index, and then the numbers of refused commands. A negative number means that the command may have succeeded
 * earlier.
 */

import type { LogIndex } from "../core/types.ts";
import type { MachineHost } from "../interfaces/extension.ts";
import type { AppliedCommand } from "../interfaces/state-machine.ts";

type Position = Pick<AppliedCommand, "index" | "term">;

export class Watermark {
  /** The log index of the last refusal that may take back a success. */
  unsureAt: LogIndex = 0;
  readonly #host: MachineHost;
  /** The watermark at the start, or `undefined` if it is unknown. */
  readonly #before: LogIndex | undefined;
  #written: LogIndex;
  /** The refusals since the last snapshot, each with an upper bound for its log index. */
  readonly #refusals = new Map<number, LogIndex>();
  #unwritten = "";
  #savedIndex: LogIndex;

  constructor(host: MachineHost) {
    this.#host = host;
    this.#savedIndex = host.savedIndex();
    const lines = (host.scratch?.found ?? "").split("\n").slice(0, -1);
    const rows = lines.map((line) => line.split(" ").map(Number));
    const last = rows.at(-1)?.[0] ?? Infinity;
    // Ignore a watermark beyond the end of the log: a tool may have cut the log.
    if (last <= host.logAtStart.index && rows.every((row) => row.every(Number.isSafeInteger))) {
      this.#before = last;
      for (const [index = 0, ...numbers] of rows)
        for (const number of numbers) this.#refusals.set(number, index);
    } else host.scratch?.replace("");
    this.#written = this.#before ?? 0;
  }

  /** Returns whether an earlier process has shown the effect of this entry, or `undefined` if that is unknown. */
  wasShown(entry: Position): boolean | undefined {
    // Such an entry comes from the log in a backup, so this member cannot know what the old cluster has shown.
    if (entry.index <= this.#host.savedIndex()) return undefined;
    if (!this.#isReplayed(entry)) return false;
    return this.#before === undefined ? undefined : entry.index <= this.#before;
  }

  /** Records that the command with this number is refused. Returns false instead if it has succeeded before. */
  admitsRefusal(entry: Position, number: number): boolean {
    if (this.#refusals.has(number)) return true;
    const isRecorded = this.#refusals.has(-number);
    if (!isRecorded && this.wasShown(entry) === true) return false;
    // Even above the watermark, another member may have acknowledged the command.
    const isUnsure = this.#isReplayed(entry);
    if (isUnsure) this.unsureAt = entry.index;
    if (isRecorded || this.#host.scratch === undefined) return true;
    const signed = isUnsure ? -number : number;
    this.#refusals.set(signed, entry.index);
    this.#unwritten += ` ${signed}`;
    return true;
  }

  /** Call it before the state after this entry is shown to a caller or a reader. */
  raise(entry: Position): void {
    const { scratch } = this.#host;
    if (scratch === undefined || entry.index <= this.#written) return;
    // The old watermark is unknown, so any replayed entry may have been shown. Writing this index would claim that the later ones were not.
    if (this.#before === undefined && this.#isReplayed(entry)) return;
    const savedIndex = this.#host.savedIndex();
    if (savedIndex === this.#savedIndex) scratch.append(`${entry.index}${this.#unwritten}\n`);
    else {
      for (const [number, index] of this.#refusals)
        if (index <= savedIndex) this.#refusals.delete(number);
      // One line, so that a kill leaves all of it or none.
      scratch.replace(`${[entry.index, ...this.#refusals.keys()].join(" ")}\n`);
    }
    [this.#written, this.#savedIndex, this.#unwritten] = [entry.index, savedIndex, ""];
  }

  /** Whether the entry may have been in the log at the start. */
  #isReplayed({ index, term }: Position): boolean {
    const { logAtStart } = this.#host;
    return index <= logAtStart.index && term <= logAtStart.term;
  }
}
