/**
 * Tracks on the leader which workers are polling for their jobs. This state is not replicated.
 *
 * Only the leader sends claims to workers. So it knows which claims of its own term were never sent, and can take them back from a worker
 * that has stopped asking. Claims of earlier terms count as sent.
 */

import { Wait, type Notifier } from "../../../raft/interfaces/waiting.ts";
import type { LedCluster } from "../../../raft/interfaces/state-machine.ts";
import type { StoreCommand } from "../../protocol/commands.ts";
import { atLimit } from "../../../raft/util/bounds.ts";
import type { AnswerOfJobs, QueryForJobs } from "../protocol/jobs.ts";
import { packNews } from "../protocol/packed-claims.ts";
import { keyOfWorker, type JobRecords, type Worker } from "../state/records.ts";

/**
 * Time in milliseconds without a query after which a worker counts as away. A false alarm costs two commands, but does not use up a job
 * attempt.
 */
const AWAY_AFTER_MS = 500;

/** Maximum number of workers tracked in one term, and also per queue. Each member keeps the workers in memory. */
export const MAX_WORKERS = 100_000;

/** This member's knowledge of a worker in the current term. */
interface Contact {
  /** The highest claim that the worker may have received. */
  sent: number;
  /** A copy of `isAway` from the worker's replicated record. */
  isAway: boolean;
  /** Whether the leader is taking back the claims after `sent`. If so, these claims must not be sent to the worker. */
  isWithheld: boolean;
  /** Cluster time at which the leader first noticed that the worker has no waiting query. */
  missedSince: number | undefined;
}

export class Attendance {
  readonly #records: JobRecords;
  readonly #notifier: Notifier;
  readonly #contacts = new Map<string, Contact>();
  /** The highest term that this member has seen in a command or as the leader. */
  #term = 0;
  #isLeading = false;

  constructor(records: JobRecords, notifier: Notifier) {
    this.#records = records;
    this.#notifier = notifier;
  }

  /** Must be called before each command. */
  onTerm(term: number): void {
    if (term <= this.#term) return;
    this.#term = term;
    // This member has stopped leading, so the waiting queries of workers must run again and get a follower's answer from `screen`.
    if (this.#isLeading) for (const key of this.#contacts.keys()) this.#notifier.notify(key);
    this.reset();
  }

  /** Returns whether the leader may append this command. A worker that exists can always change its concurrency. */
  hasRoomFor(command: StoreCommand<"work">): boolean {
    const { queues, workers } = this.#records;
    const count = Math.max(this.#contacts.size, queues.get(command.queue)?.workers ?? 0);
    return count < MAX_WORKERS || workers.get(keyOfWorker(command)) !== undefined;
  }

  /** Forgets all workers. Must be called when a snapshot replaces the state, which only happens on followers. */
  reset(): void {
    this.#isLeading = false;
    this.#contacts.clear();
  }

  /** Must be called before a worker gets a claim, and after a worker has changed. `worker` is `undefined` if the worker was removed. */
  onWorker(workerKey: string, worker: Readonly<Worker> | undefined): void {
    if (worker === undefined) return void this.#contacts.delete(workerKey);
    const contact = this.#contactOf(workerKey, worker);
    contact.isAway = worker.isAway;
    if (worker.isAway) contact.isWithheld = false;
  }

  /** Filters the answer to a worker's query. A follower removes the jobs, and the empty answer makes the worker look for the leader. */
  screen(query: QueryForJobs<"worker">, answer: AnswerOfJobs | Wait): AnswerOfJobs | Wait {
    const workerKey = keyOfWorker(query);
    const worker = this.#records.workers.get(workerKey);
    if (worker === undefined) return answer;
    if (!this.#isLeading) {
      if (answer instanceof Wait && !worker.isAway) return answer;
      if (answer instanceof Wait) answer.cancel();
      return { type: "worker", jobs: [] };
    }
    const contact = this.#contactOf(workerKey, worker);
    contact.missedSince = undefined;
    if (answer instanceof Wait || answer.type !== "worker") return answer;
    if (contact.isWithheld) return this.#notifier.wait(workerKey);
    contact.sent = Math.max(contact.sent, answer.jobs?.at(-1)?.claim ?? 0);
    return packNews(answer);
  }

  /** Records that this member leads, and has applied the commands of all former leaders. */
  onLeading(term: number): void {
    this.onTerm(term);
    this.#isLeading = true;
  }

  /** Returns a command that records which workers have gone away or come back, or `undefined` if there are none. */
  commandDue({ time }: Pick<LedCluster, "time">): StoreCommand<"attendance"> | undefined {
    const workers = [];
    for (const [workerKey, contact] of this.#contacts) {
      if (atLimit("attendance", workers.length === this.#records.bounds.attendance)) break;
      const isListening = this.#notifier.count(workerKey) > 0;
      contact.missedSince = isListening ? undefined : (contact.missedSince ?? time);
      const isMissed = time - (contact.missedSince ?? time) >= AWAY_AFTER_MS;
      contact.isWithheld ||= isMissed && !contact.isAway;
      if (!contact.isWithheld && !(contact.isAway && isListening)) continue;
      const [lease = 0, request = 0] = workerKey.split("/").map(Number);
      workers.push({ lease, request, awayAfter: contact.isWithheld ? contact.sent : undefined });
    }
    return workers.length === 0 ? undefined : { type: "attendance", workers };
  }

  #contactOf(workerKey: string, { claims, isAway }: Readonly<Worker>): Contact {
    const known = this.#contacts.get(workerKey);
    if (known !== undefined) return known;
    const contact = { sent: claims, isAway, isWithheld: false, missedSince: undefined };
    this.#contacts.set(workerKey, contact);
    return contact;
  }
}
