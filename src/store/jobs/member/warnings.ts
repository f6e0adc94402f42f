/**
 * Warnings about queues that are close to a limit or have no worker, and about jobs whose process was lost. The warnings are not
 * replicated, and only the leader logs them.
 */

import type { LogIndex } from "../../../core/types.ts";
import type { Logger } from "../../../raft/interfaces/logger.ts";
import { format } from "../../../raft/util/format.ts";
import { backlogOf, capacityOf } from "../state/records.ts";
import type { Job, JobRecords, Queue } from "../state/records.ts";

/** The fractions of a limit at which the leader warns. */
const LEVELS = [0.5, 0.9, 1];

const CHECK_MS = 10_000;
const WITHOUT_WORKER_MS = 300_000;

/** Time after which a warning is repeated, unless the next level is reached before. */
const REPEAT_MS = 3_600_000;

/** Maximum number of queues that one check warns about. The others follow with the next checks. */
const MAX_QUEUES = 10;

/** Maximum number of queues that are observed, because their names are in memory. */
const MAX_CONCERNS = 5000;

/** Maximum number of buffered log lines about lost jobs. Also the maximum number of queues with a separate count of dropped lines. */
const MAX_LOSSES = 100;

/**
 * A restored or recovered cluster begins its terms far above the old log indexes (`firstIndexAfter`). So a lease whose index is this far below
 * the term comes from the old cluster.
 */
export const RESTORE_GAP = 1_000_000;

const RESTORED = "it was running before the cluster was restored or recovered";

/** The observations of this member about a queue. Times are cluster time in milliseconds. */
interface Concern {
  /** The time since which jobs have been waiting without a worker. */
  aloneSince?: number | undefined;
  /** The time and the severity of the last warning. */
  warned?: { readonly time: number; readonly severity: number };
}

interface Loss {
  /** Cluster time in milliseconds. */
  readonly time: number;
  readonly job: Pick<Job, "queue" | "id" | "attempt" | "error">;
  readonly dies: boolean;
  /** The lease of the lost process. */
  readonly lease: LogIndex;
}

export class QueueWarnings {
  readonly #queues: JobRecords["queues"];
  /** The queues that may need a warning. A check reads only these queues. */
  readonly #concerns = new Map<string, Concern>();
  #checkedAt = -Infinity;
  /** Lines about lost jobs. Followers collect them, too. */
  readonly #losses: Loss[] = [];
  /** Number of dead letters per queue whose log lines were dropped since `#droppedSince`. The key `undefined` counts all other queues. */
  readonly #dropped = new Map<string | undefined, number>();
  #droppedSince = -Infinity;
  #lostAt = -Infinity;

  constructor(queues: JobRecords["queues"]) {
    this.#queues = queues;
  }

  /** Must be called after the tables were opened or restored. */
  async load(): Promise<void> {
    this.#concerns.clear();
    for await (const [name, queue] of this.#queues.range({})) this.onChange(name, queue);
  }

  /** Must be called after each change of a queue, and after its removal. */
  onChange(name: string, queue: Readonly<Queue> | undefined): void {
    if (queue === undefined || (!isAlone(queue) && severityOf(queue) === 0))
      this.#concerns.delete(name);
    else if (this.#concerns.size < MAX_CONCERNS && !this.#concerns.has(name))
      this.#concerns.set(name, {});
  }

  /** Records a log line for a job whose process was lost. Records every dead letter, but at most one other loss per `CHECK_MS`. */
  onLoss(
    { queue, id, attempt, error }: Readonly<Job>,
    dies: boolean,
    time: number,
    lease: LogIndex,
  ): void {
    if (!dies && time < this.#lostAt + CHECK_MS) return;
    if (!dies) this.#lostAt = time;
    const job = { queue, id, attempt, error };
    if (this.#losses.push({ time, job, dies, lease }) <= MAX_LOSSES) return;
    const oldest = this.#losses.shift();
    if (oldest?.dies && isRecent(oldest.time, time)) this.#countDropped(oldest.job.queue, time);
  }

  #countDropped(queue: string, time: number): void {
    const dropped = this.#dropped;
    if (!isRecent(this.#droppedSince, time)) dropped.clear();
    if (dropped.size === 0) this.#droppedSince = time;
    const key = dropped.has(queue) || dropped.size < MAX_LOSSES ? queue : undefined;
    dropped.set(key, (dropped.get(key) ?? 0) + 1);
  }

  /** Logs the lines that are due at this cluster time, as the leader of `term`. */
  log(time: number, term: number, logger: Logger | undefined): void {
    const losses = this.#losses.splice(0).filter((loss) => isRecent(loss.time, time));
    for (const { job, dies, lease } of losses) {
      const name = `the job ${format(job.id)} of the queue ${format(job.queue)}`;
      const isRestored = lease + RESTORE_GAP < term;
      const fate = `${dies ? "is a dead letter after" : "has failed in"} attempt ${job.attempt}`;
      // Every backup contains the job that took it as running, so this loss is expected.
      if (isRestored && !dies) logger?.info(`${name} runs again: ${RESTORED}`);
      else logger?.warn(`${name} ${fate}: ${isRestored ? RESTORED : job.error}`);
    }
    for (const [queue, count] of isRecent(this.#droppedSince, time) ? this.#dropped : []) {
      const subject = queue === undefined ? "other queues have" : `the queue ${format(queue)} has`;
      logger?.warn(`${subject} ${count} further dead letters whose process was lost`);
    }
    this.#dropped.clear();
    for (const line of this.#check(time)) logger?.warn(line);
  }

  #check(time: number): readonly string[] {
    if (time < this.#checkedAt + CHECK_MS) return [];
    this.#checkedAt = time;
    const lines: string[] = [];
    for (const [name, concern] of this.#concerns) {
      const queue = this.#queues.get(name);
      if (queue === undefined || lines.length === MAX_QUEUES) continue;
      concern.aloneSince = isAlone(queue) ? (concern.aloneSince ?? time) : undefined;
      const isForgotten = time - (concern.aloneSince ?? time) >= WITHOUT_WORKER_MS;
      const severity = severityOf(queue) + Number(isForgotten);
      const { warned } = concern;
      const known = warned !== undefined && time < warned.time + REPEAT_MS ? warned.severity : 0;
      if (severity <= known) continue;
      concern.warned = { time, severity };
      lines.push(`the queue ${format(name)} ${problemsOf(queue, isForgotten).join(". It ")}`);
    }
    return lines;
  }
}

/** Returns whether a loss is recent enough to log. An earlier leader has already logged the older losses. */
function isRecent(lostAt: number, time: number): boolean {
  return lostAt > time - CHECK_MS;
}

function isAlone({ workers, waiting, isPaused }: Readonly<Queue>): boolean {
  return workers === 0 && waiting > 0 && !isPaused;
}

function severityOf(queue: Readonly<Queue>): number {
  const { dead, stoppedGroups = 0 } = queue;
  const { maxWaiting, maxDeadLetters, maxTotalDeadLetters } = capacityOf(queue);
  // All dead letters may belong to one group.
  const ofDead = levelOf(dead / maxDeadLetters) + levelOf(dead / maxTotalDeadLetters);
  return levelOf(backlogOf(queue) / maxWaiting) + ofDead + stoppedGroups;
}

function levelOf(part: number): number {
  let reached = 0;
  for (const level of LEVELS) if (part >= level) reached += 1;
  return reached;
}

function problemsOf(queue: Readonly<Queue>, isForgotten: boolean): readonly string[] {
  const { dead, stoppedGroups = 0 } = queue;
  const { maxWaiting, maxDeadLetters, maxTotalDeadLetters } = capacityOf(queue);
  const problems: string[] = [];
  if (levelOf(backlogOf(queue) / maxWaiting) > 0) {
    const limit = `From ${maxWaiting} on, it refuses jobs, and its topics refuse all messages`;
    const advice = 'start more workers, or use "quorate jobs empty"';
    problems.push(`has ${backlogOf(queue)} waiting and delayed jobs. ${limit}: ${advice}`);
  }
  if (levelOf(dead / Math.min(maxDeadLetters, maxTotalDeadLetters)) > 0) {
    const advice = 'use "quorate jobs redrive" or "quorate jobs delete-dead"';
    const ofGroup = `A group stops at ${maxDeadLetters}, and so do the jobs without a group (stopped groups: ${stoppedGroups}). `;
    const limits = `${maxDeadLetters < maxTotalDeadLetters ? ofGroup : ""}From ${maxTotalDeadLetters} on, it starts no jobs`;
    problems.push(`has ${dead} dead letters. ${limits}: ${advice}`);
  }
  if (isForgotten) {
    const advice = 'start a worker, or use "quorate jobs destroy" if the queue is no longer needed';
    problems.push(`has had waiting jobs but no worker for at least 5 minutes: ${advice}`);
  }
  return problems;
}
