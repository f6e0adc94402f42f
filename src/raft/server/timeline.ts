/**
 * Marks that distinguish two histories of a cluster's log that share the same beginning. If all members are started from older copies of
 * their data, the cluster keeps its id, but uses log indexes and even terms a second time. Clients notice this by the marks
 * (`client/known-cluster.ts`).
 *
 * Such a second timeline always begins with a new term, because its leader has just been started. So it is enough to mark the first
 * commands of each term with a hash of their content and cluster time. The marks are replicated state, and outlast the log entries.
 */

import { crc32 } from "node:zlib";
import type { LogIndex, Term } from "../../core/types.ts";
import type { AppliedCommand } from "../interfaces/state-machine.ts";
import type { StateTable, Tables } from "../interfaces/tables.ts";
import { arrayFrom, decode, encode, naturalFrom } from "../codec/msgpack.ts";
import { MAX_MARKS, type Mark } from "../protocol/responses.ts";

/** Number of marks per term. One is not enough: both timelines can begin with the same command, for example the expiry of a lease. */
const MARKS_PER_TERM = 4;

/** Number of bytes at the start of a command that are hashed. They contain the random key of its session. */
const HASHED_BYTES = 256;

const KEY = "marks";

interface SavedMark extends Mark {
  readonly term: Term;
}

export type SavedMarks = StateTable<readonly SavedMark[]>;

/** Returns the table in which `Timeline` saves its marks. */
export function savedMarksIn(tables: Pick<Tables, "table">): SavedMarks {
  return tables.table<readonly SavedMark[]>("session-marks", {
    encode: (marks) => encode(marks.map(({ index, term, hash }) => [index, term, hash])),
    decode: (bytes) =>
      arrayFrom(decode(bytes)).map((mark) => {
        const [index, term, hash] = arrayFrom(mark);
        return { index: naturalFrom(index), term: naturalFrom(term), hash: naturalFrom(hash) };
      }),
  });
}

export class Timeline {
  #marks: readonly SavedMark[] = [];
  #index: LogIndex = 0;

  /** A log index that the state has reached. It is not lower than that of any mark. */
  get index(): LogIndex {
    return this.#index;
  }

  /** Returns the marks after `index`, in ascending order. Only the last `MAX_MARKS` are kept. */
  marksAfter(index: LogIndex): readonly Mark[] {
    return this.#marks.slice(this.#marks.findLastIndex((mark) => mark.index <= index) + 1);
  }

  load(saved: SavedMarks): void {
    this.#marks = saved.get(KEY) ?? [];
    this.#index = this.#marks.at(-1)?.index ?? 0;
  }

  /** Records a committed command. */
  onCommand({ index, term, time, payload }: AppliedCommand, saved: SavedMarks): void {
    this.#index = index;
    if (this.#marks.at(-MARKS_PER_TERM)?.term === term) return;
    const hash = crc32(payload.subarray(0, HASHED_BYTES), crc32(`${term}/${time}`));
    this.#marks = [...this.#marks.slice(1 - MAX_MARKS), { index, term, hash }];
    saved.set(KEY, this.#marks);
  }
}
