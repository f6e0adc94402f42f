/**
 * The delayed jobs, in the order in which they wake. Each priority of each queue has a *lane*, and the lanes that have due jobs take turns.
 *
 * One list for all jobs would be simpler. But if 60,000 jobs are due at one moment, every later job would wait until they have woken.
 * A list in memory for each lane would need unlimited memory. So the lanes share a table, and two further lists say when each lane is due.
 */

import { compareText } from "../../../raft/codec/text.ts";
import type { StateTable } from "../../../raft/interfaces/tables.ts";
import { atLimit } from "../../../raft/util/bounds.ts";
import type { JobPriority } from "../protocol/job-operations.ts";
import type { Times } from "../../state/budget.ts";
import { Deadlines, type Deadline } from "../../state/deadlines.ts";
import { keyOnlyCodec, plainCodec } from "../../state/record-codecs.ts";
import type { UndoableTables } from "../../state/undoable-tables.ts";
import { keyOfJob, type Job } from "./records.ts";

/** Numbers are padded with zeros to this many digits, which is enough for every safe integer. */
const ORDER_DIGITS = 16;

/** A list in memory has this part of `deadlinesLength`. */
const LIST_PART = 1 / 16;

/** Appointments wait for the wall time, and other jobs for the cluster time. If both are equally late, the appointment wakes first. */
const CLOCKS = ["wallTime", "time"] as const;

/** The jobs of one lane that wait for one clock. */
interface List {
  readonly lane: string;
  readonly clock: keyof Times;
  /** The prefix of its deadlines, and the key of its `Head`. */
  readonly name: string;
  readonly jobs: Deadlines;
}

/** Describes a list that has jobs. No job is due before `time`, but the first job can be due later if an earlier one was removed. */
type Head = readonly [time: number, count: number];

export class DelayedJobs {
  /** For each clock, the lanes with the times of their heads. */
  readonly lanes: Readonly<Record<keyof Times, Deadlines>>;
  readonly #jobs: StateTable<true>;
  readonly #heads: StateTable<Head>;
  readonly #tables: UndoableTables;
  /** The lists whose first jobs are in memory. Only `takeDue` may remove one, because a transaction can undo the deletion of a job. */
  readonly #lists = new Map<string, List>();

  constructor(tables: UndoableTables) {
    const wallTime = Deadlines.in(tables, "job-appointments");
    this.lanes = { wallTime, time: Deadlines.in(tables, "job-delays") };
    this.#jobs = tables.table("delayed-jobs", keyOnlyCodec);
    this.#heads = tables.table("delay-heads", plainCodec());
    this.#tables = tables;
  }

  /** Must be called after the tables were opened or restored. */
  async load(): Promise<void> {
    this.#lists.clear();
    for (const clock of CLOCKS) {
      await this.lanes[clock].load();
      const limit = Math.ceil(this.#tables.bounds.delayLists / 4);
      for (const head of await this.lanes[clock].takeDue(Infinity, limit)) {
        this.lanes[clock].putBack(head);
        await this.#listOf(head.id, clock).jobs.load();
      }
    }
  }

  /** Adds a job to the lane of a priority, which need not be the job's own. */
  add(job: Job, priority: JobPriority): void {
    const [list, deadline] = this.#placeOf(job, priority);
    const [time, count] = this.#headOf(list);
    list.jobs.add(deadline);
    this.#setHead(list, Math.min(time, deadline.time), count + 1);
  }

  delete(job: Job, priority: JobPriority): void {
    this.#delete(...this.#placeOf(job, priority));
  }

  /** Removes up to `limit` jobs that are due, and returns their keys, the oldest first. It must not be called while changes can be undone. */
  async takeDue(now: Times, limit: number): Promise<readonly string[]> {
    if (atLimit("delayLists", this.#lists.size >= this.#tables.bounds.delayLists))
      this.#lists.clear();
    const lists: List[] = [];
    for (const clock of CLOCKS) lists.push(...(await this.#takeLists(clock, now[clock], limit)));
    const ageOf = ({ clock, jobs }: List): number => now[clock] - jobs.next;
    const byAge = (left: List, right: List): number =>
      ageOf(right) - ageOf(left) ||
      compareText(left.lane, right.lane) ||
      compareText(right.name, left.name);
    const lanes = new Map<string, readonly List[]>();
    for (const list of lists.toSorted(byAge))
      lanes.set(list.lane, [...(lanes.get(list.lane) ?? []), list]);

    const due: { age: number; rank: string; key: string }[] = [];
    const turns = [...lanes.values()];
    // Round robin: a lane is appended to `turns` again after its turn, and this loop then reaches it again.
    for (const lane of turns) {
      const [list] = lane.filter((each) => ageOf(each) >= 0).toSorted(byAge);
      if (list === undefined || due.length === limit) continue;
      const [age, queue] = [ageOf(list), list.lane.slice(0, list.lane.indexOf("\0"))];
      for (const deadline of await list.jobs.takeDue(now[list.clock], 1)) {
        this.#delete(list, deadline);
        const rank = `${CLOCKS.indexOf(list.clock)}${queue}\0${deadline.id}`;
        due.push({ age, rank, key: keyOfJob(queue, deadline.id.slice(ORDER_DIGITS + 1)) });
      }
      turns.push(lane);
      await this.#tables.makeRoom();
    }
    for (const list of lists) await this.#giveBack(list);
    return due
      .toSorted((left, right) => right.age - left.age || compareText(left.rank, right.rank))
      .map(({ key }) => key);
  }

  /** Returns up to `limit` lists that have a due job, the oldest first. The caller must give each back. */
  async #takeLists(clock: keyof Times, now: number, limit: number): Promise<readonly List[]> {
    const lists: List[] = [];
    while (lists.length < limit && now >= this.lanes[clock].next)
      for (const { id, time } of await this.lanes[clock].takeDue(now, 1)) {
        const list = this.#listOf(id, clock);
        await list.jobs.refresh();
        if (list.jobs.next === time) lists.push(list);
        else await this.#giveBack(list);
      }
    return lists;
  }

  #giveBack(list: List): Promise<void> | undefined {
    const [time, count] = this.#headOf(list);
    if (count === 0) this.#lists.delete(list.name);
    else if (time === list.jobs.next) this.lanes[list.clock].putBack({ time, id: list.lane });
    else this.#setHead(list, list.jobs.next, count);
    return this.#tables.makeRoom();
  }

  #delete(list: List, deadline: Deadline): void {
    const [time, count] = this.#headOf(list);
    list.jobs.delete(deadline);
    this.#setHead(list, count === 1 ? Infinity : time, count - 1);
  }

  #headOf({ name }: Pick<List, "name">): Head {
    return this.#heads.get(name) ?? [Infinity, 0];
  }

  #setHead(list: List, time: number, count: number): void {
    const { lane: id, clock, name } = list;
    const [former] = this.#headOf(list);
    if (count === 0) this.#heads.delete(name);
    else this.#heads.set(name, [time, count]);
    if (time === former) return;
    if (former < Infinity) this.lanes[clock].delete({ time: former, id });
    if (time < Infinity) this.lanes[clock].add({ time, id });
  }

  /** The jobs of a lane that become due at the same time are in the order in which they were added. */
  #placeOf({ queue, id, time, at, order }: Job, priority: JobPriority): [List, Deadline] {
    const list = this.#listOf(`${queue}\0${priority}`, at === undefined ? "time" : "wallTime");
    return [list, { time: at ?? time, id: `${String(order).padStart(ORDER_DIGITS, "0")}/${id}` }];
  }

  #listOf(lane: string, clock: keyof Times): List {
    const name = `${lane}\0${clock[0]}`;
    const found = this.#lists.get(name);
    if (found !== undefined) return found;
    const jobs = new Deadlines(this.#jobs, LIST_PART * this.#tables.bounds.deadlinesLength, name);
    if (this.#headOf({ name })[1] > 0) jobs.forget();
    const list = { lane, clock, name, jobs };
    if (this.#lists.size < this.#tables.bounds.delayLists) this.#lists.set(name, list);
    return list;
  }
}
