/**
 * Remembers from which payload a leader has made each run of a definition. The log has only results and patches, so the checks could not
 * tell otherwise which calls an entry stands for.
 */

import type { EntryId } from "../../../src/core/types.ts";
import type { Runner } from "../../../src/raft/interfaces/hooks/runner.ts";

/** A run that a leader has begun. */
export interface SeenRun<Note> {
  readonly payload: Uint8Array;
  /** The arguments of `Runs.note` during its steps. */
  readonly notes: Note[];
  steps: number;
  /** Empty until its last step. */
  entries: readonly Uint8Array[];
}

export interface RunListener<Note> {
  /** Called when a run has its entries. It has none if `upgrade` has thrown. */
  onDone?(run: SeenRun<Note>): void;
  /** Called when its last entry is in the leader's log, or never will be. */
  onEnd?(run: SeenRun<Note>, isLogged: boolean): void;
}

type Logged = EntryId & { readonly payload: Uint8Array };

export class Runs<Note = never> {
  /** The runs by the term and the index of their last entry. A member of another cluster can use the same numbers. */
  readonly #logged = new Map<string, SeenRun<Note>[]>();
  #stepping: SeenRun<Note> | undefined;

  /** Records all runs of a member. */
  watch(runner: Runner, listener: RunListener<Note> = {}): void {
    const begin = runner.begin.bind(runner);
    runner.begin = (payload, place) => {
      const run = begin(payload, place);
      const seen: SeenRun<Note> = { payload, notes: [], steps: 0, entries: [] };
      return {
        shrinks: run.shrinks,
        step: () => {
          seen.steps += 1;
          this.#stepping = seen;
          const entries = run.step();
          this.#stepping = undefined;
          if (entries === undefined) return undefined;
          seen.entries = entries;
          listener.onDone?.(seen);
          return entries;
        },
        end: (index) => {
          if (index !== undefined)
            this.#logged.getOrInsert(`${place.term} ${index}`, []).push(seen);
          listener.onEnd?.(seen, index !== undefined);
          run.end(index);
        },
      };
    };
  }

  /** Adds a note to the run whose command is running. Returns false if there is no such run. */
  note(note: Note): boolean {
    return this.#stepping?.notes.push(note) !== undefined;
  }

  /** Returns the run that an entry ends. The payload may begin with the header of a session. */
  endedBy({ term, index, payload }: Logged): SeenRun<Note> | undefined {
    return this.#logged.get(`${term} ${index}`)?.findLast(({ entries }) => {
      const last = entries.at(-1) as Uint8Array;
      return Buffer.compare(payload.subarray(-last.length), last) === 0;
    });
  }
}
