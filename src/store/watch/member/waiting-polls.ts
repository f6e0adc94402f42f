/**
 * Polls that wait for the next change of their keys. Polls for the same keys wait together and get the same answer. The time to find the
 * polls that a change affects does not depend on the number of polls.
 */

import { DeadlineTimer } from "../../../raft/util/scope.ts";
import { LinkedQueue, type Queued } from "../../../raft/util/linked-queue.ts";
import type { Clock } from "../../../raft/interfaces/clock.ts";
import { Wait } from "../../../raft/interfaces/waiting.ts";
import { answerWith, MAX_ANSWER_BYTES } from "../protocol/changes.ts";
import type { ChangesAnswer, EncodedChange, Selection } from "../protocol/changes.ts";
import type { History, Mark } from "./history.ts";
import { atLimit } from "../../../raft/util/bounds.ts";
import type { StoreBounds } from "../../protocol/bounds.ts";

/** Time in milliseconds after which a watch learns the current log index, even if none of its keys has changed. */
export const PROGRESS_EVERY_MS = 10_000;

/**
 * Polls without changes end in steps that are this many milliseconds apart. If thousands ended together, their answers and the next polls
 * would delay real changes. A step ends `bounds.idlePolls` groups, or more if they would otherwise need more than `MAX_STEPS`.
 */
const STEP_MS = 10;
const MAX_STEPS = 500;

/** Once the share `OLD` of the history was written since a poll began, the poll ends with the next step. At `URGENT`, it ends at once. */
const [OLD, URGENT] = [0.5, 0.85];

/** Memory in bytes that a change takes up in addition to its encoded form. */
const CHANGE_BYTES = 128;

/** All polls for the same keys. */
class Group implements Queued<Group> {
  isQueued = false;
  ahead: Group | undefined = undefined;
  behind: Group | undefined = undefined;
  readonly selection: Selection;
  /** Clock time in milliseconds at which the polls end if no key has changed. */
  readonly deadline: number;
  /** The value of `History.mark` when the polls began to wait. */
  readonly mark: Mark;
  /** Changes that no poll has received yet. */
  readonly changes: EncodedChange[] = [];
  /** Size of `changes`. */
  bytes = 0;
  /** Whether a change was left out of `changes` because of the memory limit. */
  isIncomplete = false;
  readonly waits = new Set<Wait>();

  constructor(selection: Selection, deadline: number, mark: Mark) {
    this.selection = selection;
    this.deadline = deadline;
    this.mark = mark;
  }
}

export class WaitingPolls {
  readonly #clock: Clock;
  readonly #recent: History;
  /** All groups. The oldest one is the first. */
  readonly #groups = new LinkedQueue<Group>();
  readonly #byKey = new Map<string, Group>();
  readonly #byPrefix = new Map<string, Group>();
  /** Number of prefixes of each length. For a changed key, one look-up per length finds all of its prefixes. */
  readonly #prefixLengths = new Map<number, number>();
  /** Groups with changes. */
  #due: Group[] = [];
  /** Size of the changes of all groups. */
  #collectedBytes = 0;
  /** Clock time of the next step, if the last one has left groups. */
  #nextStep = -Infinity;
  readonly #bounds: StoreBounds;
  readonly #timer: DeadlineTimer;
  readonly #deliver: (answer: ChangesAnswer, selection: Selection) => unknown;

  /** `deliver` is called for each poll that ends, and returns the result of its query. */
  constructor(
    clock: Clock,
    recent: History,
    bounds: StoreBounds,
    deliver: (answer: ChangesAnswer, selection: Selection) => unknown,
  ) {
    this.#bounds = bounds;
    this.#deliver = deliver;
    this.#clock = clock;
    this.#recent = recent;
    this.#timer = new DeadlineTimer(clock, () => this.#endOverdue());
  }

  /** Waits for the next change of a selected key, or for a while without changes. */
  wait({ isPrefix, text }: Selection): Wait {
    const group =
      (isPrefix ? this.#byPrefix : this.#byKey).get(text) ?? this.#add({ isPrefix, text });
    const wait = new Wait(() => {
      group.waits.delete(wait);
      if (group.waits.size === 0) this.#remove(group);
    });
    group.waits.add(wait);
    return wait;
  }

  /** Notifies the polls that watch `key`. Call it right after the change of this key was added to the recent changes. */
  onChange(key: string): void {
    if (this.#groups.size === 0) return;
    this.#notify(this.#byKey.get(key));
    for (const length of this.#prefixLengths.keys())
      if (length <= key.length) this.#notify(this.#byPrefix.get(key.slice(0, length)));
  }

  /** Answers the polls whose keys have changed. Call it after all changes of a log index. */
  answer(): void {
    const { changesBytes } = this.#bounds;
    for (const group of this.#due)
      this.#end(
        group,
        group.isIncomplete ? undefined : answerWith(group.changes, this.#recent.end, changesBytes),
      );
    this.#due = [];
    this.#collectedBytes = 0;
    // Ends old polls early. Otherwise the history could soon drop their positions, and a client that reconnects would have to reload.
    const { first } = this.#groups;
    if (first !== undefined && this.#recent.ageOf(first.mark) > OLD) this.#endOverdue();
  }

  /** Ends all polls without an answer, so that their queries run again. */
  repeatAll(): void {
    for (const group of [...this.#byKey.values(), ...this.#byPrefix.values()])
      this.#end(group, undefined);
  }

  #add(selection: Selection): Group {
    const { isPrefix, text } = selection;
    const group = new Group(selection, this.#clock.now() + PROGRESS_EVERY_MS, this.#recent.mark);
    (isPrefix ? this.#byPrefix : this.#byKey).set(text, group);
    if (isPrefix) this.#countPrefix(text.length, 1);
    this.#groups.add(group);
    this.#timer.setFor(group.deadline);
    return group;
  }

  #notify(group: Group | undefined): void {
    if (group === undefined || group.isIncomplete) return;
    if (group.changes.length === 0) this.#due.push(group);
    // The answer cannot contain any more.
    if (group.bytes > MAX_ANSWER_BYTES) return;
    group.isIncomplete = atLimit(
      "collectedBytes",
      this.#collectedBytes > this.#bounds.collectedBytes,
    );
    if (group.isIncomplete) return;
    const { last } = this.#recent;
    group.changes.push(last);
    group.bytes += last.bytes.length;
    this.#collectedBytes += last.bytes.length + CHANGE_BYTES;
  }

  /** Ends the oldest groups, which have no changes. */
  #endOverdue(): void {
    const now = this.#clock.now();
    let left = Math.max(this.#bounds.idlePolls, this.#groups.size / MAX_STEPS);
    for (let oldest; (oldest = this.#groups.first) !== undefined; left -= 1) {
      const age = this.#recent.ageOf(oldest.mark);
      if (oldest.deadline > now && age <= OLD) return this.#timer.setFor(oldest.deadline);
      if (atLimit("idlePolls", left <= 0)) this.#nextStep = now + STEP_MS;
      if (now < this.#nextStep && age <= URGENT) return this.#timer.setFor(this.#nextStep);
      this.#end(oldest, answerWith([], this.#recent.end));
    }
  }

  /** Ends all polls of a group. If `answer` is `undefined`, their queries run again. */
  #end(group: Group, answer: ChangesAnswer | undefined): void {
    // The timer can end polls while a command is being applied that has already changed their keys.
    if (!group.isQueued) return;
    this.#remove(group);
    const deliver = answer && ((): unknown => this.#deliver(answer, group.selection));
    for (const wait of group.waits) wait.wake(deliver);
  }

  #remove(group: Group): void {
    const { isPrefix, text } = group.selection;
    (isPrefix ? this.#byPrefix : this.#byKey).delete(text);
    if (isPrefix) this.#countPrefix(text.length, -1);
    this.#groups.delete(group);
    // The timer would keep the process running after the member has stopped.
    if (this.#groups.size === 0) this.#timer.cancel();
  }

  #countPrefix(length: number, by: number): void {
    const count = (this.#prefixLengths.get(length) ?? 0) + by;
    if (count > 0) this.#prefixLengths.set(length, count);
    else this.#prefixLengths.delete(length);
  }
}
