/**
 * The member's side of watches and caches. It remembers the recent changes of keys, and answers the polls of clients.
 *
 * This state is not replicated, and no command result depends on it.
 */

import type { LogIndex } from "../../../core/types.ts";
import type { Clock } from "../../../raft/interfaces/clock.ts";
import type { TableMemory } from "../../../raft/interfaces/tables.ts";
import { repeated, type Wait } from "../../../raft/interfaces/waiting.ts";
import { Pace } from "../../../raft/util/load-shedding.ts";
import { STORE_BOUNDS, type StoreBounds } from "../../protocol/bounds.ts";
import { answerWith, LOST } from "../protocol/changes.ts";
import type { ChangesAnswer, ChangesQuery, KeyChange, Selection } from "../protocol/changes.ts";
import { History } from "./history.ts";
import { WaitingPolls } from "./waiting-polls.ts";

export class Watches {
  readonly #recent: History;
  readonly #waiting: WaitingPolls;
  /** Maximum size of an answer. It is limited because each client gets its own copy. */
  readonly #maxBytes: number;
  readonly #pace: Pace;
  readonly #begunFor: (key: string) => ChangesAnswer["begun"];

  constructor(
    clock: Clock,
    bounds: StoreBounds = STORE_BOUNDS,
    begunFor: (key: string) => ChangesAnswer["begun"] = () => undefined,
  ) {
    this.#begunFor = begunFor;
    this.#maxBytes = bounds.changesBytes;
    this.#recent = new History(bounds);
    this.#waiting = new WaitingPolls(clock, this.#recent, bounds, (answer, selection) =>
      this.#whenDue(this.#marked(answer, selection)),
    );
    this.#pace = new Pace(clock, bounds.pacedBytes);
  }

  /** Reports changes of a command that is being applied. If a command changes a key several times, clients only see the last change. */
  onChanges(changes: Iterable<KeyChange>): void {
    for (const change of changes) {
      this.#recent.add(change);
      this.#waiting.onChange(change.key);
    }
  }

  /** Reports that all commands up to a log index are applied. */
  onApplied(index: LogIndex): void {
    this.#recent.reach(index);
    this.#waiting.answer();
  }

  /** Reports that the state was opened or replaced, and its log index if that is known. `memory` keeps the changes over a restart. */
  onRestored(index?: LogIndex, memory?: TableMemory): void {
    const saved = memory?.keep(() => this.#recent.save());
    this.#recent.reset(index, saved);
  }

  /** Forgets the changes before a log index, so that all clients with an earlier position load their keys again. */
  forgetBefore(index: LogIndex): void {
    this.#recent.reset(index);
    this.#waiting.repeatAll();
  }

  query(query: ChangesQuery): ChangesAnswer | Wait | Promise<Wait> {
    // The answer is not made before there is room for it.
    const { pause } = this.#pace;
    if (pause !== undefined) return pause.then(repeated);
    const found = this.#recent.find(query.after, query);
    if (found === undefined) return LOST;
    const isNews = found.changes.length > 0 || found.end < this.#recent.end;
    if (isNews || !query.wait)
      return this.#counted(
        this.#marked(answerWith(found.changes, found.end, this.#maxBytes), query),
      );
    return this.#waiting.wait(query);
  }

  /** Returns the answer when there is room for it. Many polls can end at the same moment. */
  #whenDue(answer: ChangesAnswer): ChangesAnswer | Promise<ChangesAnswer> {
    const { pause } = this.#pace;
    return pause === undefined ? this.#counted(answer) : pause.then(() => this.#whenDue(answer));
  }

  #marked(answer: ChangesAnswer, { text }: Selection): ChangesAnswer {
    const begun = this.#begunFor(text);
    return begun === undefined ? answer : { ...answer, begun };
  }

  #counted(answer: ChangesAnswer): ChangesAnswer {
    this.#pace.count(answer.encoded.length);
    return answer;
  }
}
