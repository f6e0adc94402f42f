/**
 * The jobs that can start, and their order. Each priority has one lane (a list of jobs) per group, and one lane for the jobs without a
 * group. The lanes of a priority take turns. Each step takes constant time. The lane for jobs without a group is stored in the record of
 * the queue.
 */

import { PRIORITIES } from "../protocol/job-operations.ts";
import { appendTo, removeFrom } from "../../state/linked-records.ts";
import type { LinkedList, Links, Relink } from "../../state/linked-records.ts";
import { isSuspect, keyOfJob } from "./records.ts";
import type { Job, JobRecords, Lane, Level, Queue } from "./records.ts";

/** Every eighth job that a queue starts is taken from the priority whose next job has been ready the longest. */
const OLDEST_EVERY = 8;

/** Identifies a lane. */
type LaneId = Pick<Job, "queue" | "priority" | "group">;

export class ReadyJobs {
  readonly #records: JobRecords;

  constructor(records: JobRecords) {
    this.#records = records;
  }

  /** Adds a job at the end of its lane. If the lane was empty, it gets the last turn. */
  add(queue: Queue, jobKey: string, job: Job): void {
    job.state = "ready";
    job.order = queue.order += 1;
    if (isSuspect(job))
      return void Object.assign(job, appendTo(openSuspects(queue), jobKey, this.#relinkJob));
    const lane = this.#laneOf(queue, job);
    if (lane.first === undefined) this.#lineUp(queue, job, lane);
    const { previous, next } = appendTo(lane, jobKey, this.#relinkJob);
    job.previous = previous;
    job.next = next;
  }

  /** Removes the job that starts next, and returns its key. Returns `undefined` if no job is ready. */
  take(queue: Queue): string | undefined {
    const isForOldest = queue.started % OLDEST_EVERY === OLDEST_EVERY - 1;
    const level = isForOldest ? this.#oldest(queue) : queue.ready.find(hasJobs);
    const jobKey = level && this.#nextOf(level);
    if (jobKey === undefined) return undefined;
    const job = this.#records.jobs.linked(jobKey);
    const lane = this.#removeFromLane(queue, jobKey, job);
    if (lane.first !== undefined) {
      this.#leaveLine(queue, job);
      this.#lineUp(queue, job, lane);
    }
    return jobKey;
  }

  remove(queue: Queue, jobKey: string, job: Job): void {
    if (isSuspect(job)) removeFrom(openSuspects(queue), jobKey, job, this.#relinkJob);
    else this.#removeFromLane(queue, jobKey, job);
  }

  /** Removes a job, and returns its lane. The lane keeps its turn if it has other jobs. */
  #removeFromLane(queue: Queue, jobKey: string, job: Job): Lane {
    const lane = this.#laneOf(queue, job);
    removeFrom(lane, jobKey, job, this.#relinkJob);
    if (lane.first === undefined && job.group !== undefined) {
      this.#leaveLine(queue, job);
      this.#records.groups.delete(keyOfGroup(job));
    }
    return lane;
  }

  /** Stops or resumes the lanes of a group. A stopped lane gets no turns, and a resumed lane gets the last turn. */
  setStopped(queue: Queue, group: string | undefined, isStopped: boolean): void {
    for (const priority of PRIORITIES) {
      const id = { queue: queue.name, priority, group };
      const lane =
        group === undefined ? levelOf(queue, id) : this.#records.groups.open(keyOfGroup(id));
      if (lane === undefined) continue;
      this.#leaveLine(queue, id);
      lane.isStopped = isStopped;
      this.#lineUp(queue, id, lane);
    }
  }

  /** Returns the lane of a job. Creates the lane if the job's group has none yet. */
  #laneOf(queue: Queue, job: Job): Lane {
    if (job.group === undefined) return levelOf(queue, job);
    const key = keyOfGroup(job);
    const found = this.#records.groups.open(key);
    if (found !== undefined) return found;
    const dead = queue.stoppedGroups
      ? this.#records.deadGroups.get(keyOfJob(queue.name, job.group))
      : undefined;
    const group: Lane & Links = {
      first: undefined,
      last: undefined,
      turn: 0,
      previous: undefined,
      next: undefined,
    };
    if (dead?.isStopped === true) group.isStopped = true;
    this.#records.groups.add(key, group);
    return group;
  }

  /** Gives the lane of a job the last turn. */
  #lineUp(queue: Queue, job: LaneId, lane: Lane): void {
    if (lane.isStopped === true) return;
    const level = levelOf(queue, job);
    lane.turn = level.turns += 1;
    if (job.group === undefined) return;
    Object.assign(lane, appendTo(level.groups, keyOfGroup(job), this.#relinkGroup));
  }

  #leaveLine(queue: Queue, job: LaneId): void {
    if (job.group === undefined) return;
    const key = keyOfGroup(job);
    const lane = this.#records.groups.read(key);
    if (lane.isStopped !== true)
      removeFrom(levelOf(queue, job).groups, key, lane, this.#relinkGroup);
  }

  /** Returns the key of the first job in the lane whose turn it is. */
  #nextOf(level: Level): string | undefined {
    if (level.groups.first === undefined) return level.first;
    const group = this.#records.groups.read(level.groups.first);
    return isWaiting(level) && level.turn < group.turn ? level.first : group.first;
  }

  #oldest(queue: Queue): Level | undefined {
    const orderOf = (level: Level): number =>
      this.#records.jobs.get(this.#nextOf(level) ?? "")?.order ?? 0;
    return queue.ready
      .filter(hasJobs)
      .toSorted((left, right) => orderOf(left) - orderOf(right))
      .at(0);
  }

  readonly #relinkJob: Relink = (jobKey, link, neighbour) => {
    this.#records.jobs.linked(jobKey)[link] = neighbour;
  };

  readonly #relinkGroup: Relink = (key, link, neighbour) => {
    this.#records.groups.linked(key)[link] = neighbour;
  };
}

/** Returns whether a job of this priority can start. */
export function hasJobs(level: Level): boolean {
  return isWaiting(level) || level.groups.first !== undefined;
}

function isWaiting({ first, isStopped }: Lane): boolean {
  return first !== undefined && isStopped !== true;
}

/**
 * Returns a list of the queue's suspects that the caller can change. Copies the list first, because the saved record shares the original.
 */
function openSuspects(queue: Queue): LinkedList {
  const suspects = { first: queue.suspects?.first, last: queue.suspects?.last };
  queue.suspects = suspects;
  return suspects;
}

function levelOf(queue: Queue, { priority }: LaneId): Level {
  const level = queue.ready[PRIORITIES.indexOf(priority)];
  if (level === undefined) throw new RangeError(`unknown priority ${priority}`);
  return level;
}

function keyOfGroup({ queue, priority, group }: LaneId): string {
  return `${queue}\0${priority}\0${group}`;
}
