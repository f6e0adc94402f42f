/**
 * A copy of a node's log for the checks. An update looks only at new entries: it compares from the end and stops at the
 * first entry object that is already known.
 */

import { termAt, type Log } from "../../../src/core/log.ts";
import type { Entry, LogIndex, Term } from "../../../src/core/types.ts";

export interface LogChange {
  /** New entries in ascending order. */
  readonly appended: readonly Entry[];
  /** The first index of the old log that was removed or replaced, or `undefined` if the log only grew. */
  readonly truncatedFrom: LogIndex | undefined;
}

const NOTHING: LogChange = { appended: [], truncatedFrom: undefined };

export class LogMirror {
  lastIndex: LogIndex;
  readonly #terms: Term[] = [];
  readonly #entries: (Entry | undefined)[] = [];

  /** `log` is the log as recovered at the start. */
  constructor(log: Log) {
    this.lastIndex = log.lastIndex;
    for (let index = log.compacted.index; index <= log.lastIndex; index += 1) {
      this.#terms[index] = termAt(log, index) ?? 0;
    }
  }

  /** The term of an entry in the log, also if the entry was compacted since. */
  termAt(index: LogIndex): Term | undefined {
    return index <= this.lastIndex ? this.#terms[index] : undefined;
  }

  update(log: Log): LogChange {
    const { tail, tailFirst, lastIndex, compacted } = log;
    const before = this.lastIndex;
    const last = tail.at(-1);
    if (lastIndex === before && (last === undefined || last === this.#entries[lastIndex])) {
      return NOTHING;
    }
    let at = tail.length - 1;
    while (at >= 0 && tail[at] !== this.#entries[tailFirst + at]) at -= 1;
    const appended = tail.slice(at + 1);
    const firstNew = appended[0]?.index ?? lastIndex + 1;
    // Entries that a snapshot of the leader covers do not count as truncated; those after it do.
    const kept = Math.max(firstNew, compacted.index + 1);
    for (const entry of appended) {
      this.#terms[entry.index] = entry.term;
      this.#entries[entry.index] = entry;
    }
    this.#terms[compacted.index] = compacted.term;
    this.#terms.length = lastIndex + 1;
    this.#entries.length = lastIndex + 1;
    this.lastIndex = lastIndex;
    return { appended, truncatedFrom: kept <= before ? kept : undefined };
  }
}
