/** Answers the queries for jobs. */

import type { StateTable } from "../../../raft/interfaces/tables.ts";
import { Wait, type Notifier } from "../../../raft/interfaces/waiting.ts";
import type {
  AnswerOfJobs,
  ClaimedJob,
  QueryForJobs,
  QueueReport,
  SubscriptionInfo,
} from "../protocol/jobs.ts";
import type { Leases } from "../../leases/state/leases.ts";
import { lengthOfJob, type DeadLetters } from "../state/dead-letters.ts";
import { hasStarted, type JournalEntry } from "../protocol/journals.ts";
import { withDeath } from "../state/children.ts";
import type { JobDates } from "./dates.ts";
import { JobLookups, type JobsState } from "./lookups.ts";
import { capacityOf, keyOfJob, keyOfWorker, limitsFor, stepRetriesOf } from "../state/records.ts";
import type { JobRecords, Queue } from "../state/records.ts";
import { subjectOfJournal, type Journals } from "../state/journals.ts";
import { atLimit } from "../../../raft/util/bounds.ts";

/** The queues that are subscribed to each topic. */
type Subscribers = StateTable<readonly string[]>;

export class JobAnswers {
  readonly #records: JobRecords;
  readonly #deadLetters: DeadLetters;
  readonly #journals: Journals;
  readonly #dates: JobDates;
  readonly #leases: Leases;
  readonly #lookups: JobLookups;
  readonly #subscribers: Subscribers;
  readonly #notifier: Notifier;

  /** `notifier` must be notified when a worker gets a job or is removed, and when a queue gets a dead letter. */
  constructor(
    state: JobsState & { readonly topics: Subscribers },
    leases: Leases,
    notifier: Notifier,
    dates: JobDates,
  ) {
    this.#dates = dates;
    this.#leases = leases;
    this.#records = state.records;
    this.#deadLetters = state.deadLetters;
    this.#journals = state.journals;
    this.#lookups = new JobLookups(state, leases, notifier, dates);
    this.#subscribers = state.topics;
    this.#notifier = notifier;
  }

  answer(
    query: Exclude<QueryForJobs, QueryForJobs<"schedules">>,
  ): AnswerOfJobs | Wait | Promise<AnswerOfJobs> {
    switch (query.type) {
      case "worker":
        return this.newsFor(query);
      case "dead-letters": {
        const deaths = this.#records.queues.get(query.queue)?.deaths ?? 0;
        if (query.wait && deaths <= query.after)
          return this.#notifier.wait(subjectOfDeadLetters(query.queue));
        return this.#deadLetters.list(query, deaths).then(({ position, letters }) => ({
          type: "dead-letters",
          position,
          letters: letters.map((letter) => this.#dates.ofLetter(letter)),
        }));
      }
      case "journal": {
        const show = (entry: JournalEntry) => withDeath(entry, query.id, this.#deadLetters);
        const entries = this.#journals.page(
          query.id,
          query.after,
          query.withDates ? show : undefined,
        );
        if (query.wait && entries.length === 0)
          return this.#notifier.wait(subjectOfJournal(query.id));
        const dates = query.withDates
          ? entries.map(({ time }) => this.#dates.dateOf(time))
          : undefined;
        return { type: "journal", entries, origin: this.#dates.origin, dates };
      }
      case "subscriptions":
        return this.#listSubscriptions(query);
      case "queues":
        return this.#listQueues(query).then((queues) => ({
          type: "queues",
          queues,
          areAllPaused: this.#records.areAllPaused,
        }));
      case "jobs":
        return this.#lookups.list(query).then((list) => ({ type: "jobs", ...list }));
      case "job": {
        const found = this.#lookups.find(query);
        return found instanceof Wait ? found : { type: "job", ...found };
      }
    }
  }

  /** Returns the newly claimed or aborted jobs of a worker. Waits if there are none. */
  newsFor(query: QueryForJobs<"worker">): AnswerOfJobs | Wait {
    const jobs = this.#claimedNow(query);
    const { aborted = [], aborts = 0 } = this.#records.workers.get(keyOfWorker(query)) ?? {};
    return jobs?.length === 0 && aborts <= (query.aborts ?? aborts)
      ? this.#notifier.wait(keyOfWorker(query))
      : { type: "worker", jobs, aborted, aborts };
  }

  /** Returns the worker's jobs whose claim number is above `query.after`, or `undefined` if the worker does not exist. */
  #claimedNow(query: QueryForJobs<"worker">): readonly ClaimedJob[] | undefined {
    const worker = this.#records.workers.get(keyOfWorker(query));
    if (worker === undefined) return undefined;
    const queue = this.#records.queues.get(worker.queue);
    const claimed: ClaimedJob[] = [];
    // A large lease is released in steps, so its worker can still exist for a moment after the lease has ended.
    if (queue === undefined || this.#leases.get(query.lease) === undefined) return claimed;
    // All claims share this one array, because only then can the answer be packed.
    const usualRetries = retriesOf(queue);
    let length = 0;
    for (const [at, claim] of worker.running.entries()) {
      const job = claim > query.after ? this.#records.jobs.get(worker.jobs[at] ?? "") : undefined;
      if (job === undefined) continue;
      length += lengthOfJob(job);
      if (claimed.length > 0 && atLimit("jobsLength", length > this.#records.bounds.jobsLength))
        break;
      const { id, data, key, attempt, journal, isUndoing } = job;
      const { maxAttempts, timeoutMs } = limitsFor(queue, job);
      const ofRound = journal?.round === undefined ? "" : `\0${journal.round}`;
      claimed.push({
        claim,
        id,
        data,
        key,
        attempt,
        maxAttempts: maxAttempts + (job.sharedLosses ?? 0),
        retries: job.limits === undefined ? usualRetries : retriesOf(queue, job.limits),
        journal: journal && this.#dates.markOf(journal, job.time),
        isUndoing,
        cause: journal?.cause,
        timeoutMs,
        identity: `${keyOfJob(queue.name, id)}\0${job.nonce ?? ""}${ofRound}`,
        ...(hasStarted(job) && { hasStarted: true }),
        ...(job.parkings && { parkings: job.parkings }),
        ...(job.trace && { trace: job.trace }),
      });
    }
    return claimed;
  }

  async #listSubscriptions({ after }: QueryForJobs<"subscriptions">): Promise<AnswerOfJobs> {
    const subscriptions: SubscriptionInfo[] = [];
    const start = after === undefined ? undefined : `${after}\0`;
    let length = 0;
    for await (const [topic, queues] of this.#subscribers.range({ start })) {
      for (const queue of queues) {
        subscriptions.push({ topic, queue });
        length += topic.length + queue.length;
      }
      if (subscriptions.length >= 1_000 || length >= this.#records.bounds.jobsLength) break;
    }
    return { type: "subscriptions", subscriptions };
  }

  async #listQueues({
    after,
    limit,
    queue: name,
  }: QueryForJobs<"queues">): Promise<readonly QueueReport[]> {
    const queues: QueueReport[] = [];
    const start = after === undefined ? name : `${after}\0`;
    const end = name === undefined ? undefined : `${name}\0`;
    for await (const [, queue] of this.#records.queues.range({ start, end })) {
      if (queues.length === limit) break;
      queues.push({ ...statusOf(queue), isPaused: queue.isPaused || this.#records.areAllPaused });
    }
    return queues;
  }
}

/** Returns the `Notifier` subject for a queue's dead letters. It cannot clash with worker and lock subjects, which begin with a number. */
export function subjectOfDeadLetters(queue: string): string {
  return `dead/${queue}`;
}

function statusOf(queue: Readonly<Queue>): QueueReport {
  const { name, isPaused, waiting, delayed, running, dead, finished, undone, free } = queue;
  const { maxAttempts, baseMs, maxMs, maxRunning, rateLimit, timeoutMs } = queue;
  const counts = { waiting, delayed, running, dead, finished, undone, freeWorkers: free.length };
  const settings = { maxAttempts, baseMs, maxMs, maxRunning, rateLimit, timeoutMs };
  const { keepJobs, keepBytes, keepMs } = queue;
  return {
    name,
    isPaused,
    workers: queue.workers,
    parked: queue.parked,
    ...counts,
    ...settings,
    keepJobs,
    keepBytes,
    keepMs,
    ...capacityOf(queue),
    stoppedGroups: queue.stoppedGroups ?? 0,
  };
}

function retriesOf(...given: Parameters<typeof stepRetriesOf>): ClaimedJob["retries"] {
  const { maxAttempts, baseMs, maxMs } = stepRetriesOf(...given);
  return [maxAttempts, baseMs, maxMs];
}
