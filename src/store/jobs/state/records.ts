/** The records of queues, jobs and workers. */

import type { StateTable } from "../../../raft/interfaces/tables.ts";
import { roughSizeOf } from "../../../raft/codec/msgpack.ts";
import { MAX_WAITING, PRIORITIES } from "../protocol/job-operations.ts";
import type { EnqueueOperation, JobLimits } from "../protocol/job-operations.ts";
import {
  DEFAULT_SETTINGS,
  MAX_DEAD_LETTERS,
  STEP_RETRIES,
  type JobContent,
} from "../protocol/jobs.ts";
import type {
  JobFailure,
  QueueCapacity,
  QueueSettings,
  QueueReport,
  SettingsChanges,
  WorkerId,
} from "../protocol/jobs.ts";
import type { JobState } from "../../protocol/results.ts";
import type { LinkedList, Links } from "../../state/linked-records.ts";
import { lengthOfAll, plainCodec } from "../../state/record-codecs.ts";
import type { Drafts, UndoableTables } from "../../state/undoable-tables.ts";
import { newPace, type Pace } from "./retries-and-rates.ts";
import type { JobWaits, JournalHead } from "../protocol/journals.ts";
import type { StoreBounds } from "../../protocol/bounds.ts";

type Mutable<Value> = { -readonly [Name in keyof Value]: Value[Name] };

type Retries = Pick<QueueSettings, keyof typeof STEP_RETRIES>;

const NO_RECORDS: Readonly<LinkedList> = { first: undefined, last: undefined };

/** The default `maxTotalDeadLetters` of a queue is this multiple of its `maxDeadLetters`. */
const GROUPS_IN_TOTAL = 10;

/** The fields of `QueueReport` that are computed from the record of a queue instead of being copied. */
type Derived = "freeWorkers" | "stoppedGroups" | keyof QueueCapacity;

/** A queue. It exists from the first command that names it, until it is removed. */
export interface Queue extends Mutable<Omit<QueueReport, Derived>>, Pace {
  /** For each priority, the jobs that can start now. */
  readonly ready: readonly Level[];
  /** Keys of the workers that can run further jobs. They take turns, beginning with the first one. */
  free: string[];
  /** For each value of `Worker.migrations`, the number of workers that have it. Workers that are away or stopping do not count. */
  crews?: readonly (readonly [migrations: string, workers: number])[];
  /** Number of jobs that were added or became ready since the queue exists. */
  order: number;
  /** The highest id that a job of this queue had. */
  highestId: string;
  /** The position of the latest dead letter. It rises by one with each job that dies. */
  deaths: number;
  /** The cluster time in milliseconds of the last deadline that the queue set to start further jobs. */
  wakeAt: number;
  /** The limits that were configured. */
  capacity: { readonly [Name in keyof QueueCapacity]?: number | undefined };
  /** The defaults for steps, if retries were configured. */
  stepRetries?: Retries | undefined;
  stoppedGroups?: number;
  /** The first group that has not been compared with a new `maxDeadLetters`, and the cluster time of that step. */
  groupCheck?: { readonly start: string; readonly dueAt: number } | undefined;
  /** The suspects that can start; see `poison-jobs.ts`. */
  suspects?: Readonly<LinkedList>;
  hold?: Hold | undefined;
}

/** A process that gets no other jobs, so that a suspect can run alone in it. */
export interface Hold {
  /** The worker that gets the suspect. */
  readonly worker: string;
  /** Number of jobs that the process still runs. Not used after the suspect has started. */
  readonly running: number;
  /** The worker's claim on the suspect job. `undefined` until that job has started. */
  readonly claim: number | undefined;
  /** Cluster time in milliseconds at which the queue stops waiting for the other jobs or, once the suspect has started, for the suspect. */
  readonly until: number;
}

/** The name of the cursor that belongs to no worker. */
export const SWEEP = "sweep";

/** The parked jobs of a queue; see `parked.ts`. */
interface ParkedList extends LinkedList {
  /** The key of the last job that each worker, or the sweep, has looked at. */
  readonly cursors: Record<string, string>;
  /** Number of moves of all cursors, and the cluster time before which none moves. */
  moves: number;
  restsUntil: number;
  /** The `order` of the queue at its last `redrive`. */
  redriven: number;
  /** The mark of the last `wake` that has moved the sweep back. */
  wokenAt?: number;
}

/** Describes the attempt that has parked a job. */
export interface Parking {
  readonly isMismatch: boolean;
  readonly isInvalidRow: boolean;
  readonly isSpent: boolean;
  /** The key of its worker. `tried` also has those of the workers that have found a mismatch since. */
  readonly worker: string;
  readonly tried: readonly string[];
  /** Cluster time in milliseconds. */
  readonly startedAt: number;
}

/** Jobs that can start, and have the same priority and group. */
export interface Lane extends LinkedList {
  /** The lane's place in the rotation. Within a priority, the non-empty lane with the lowest turn starts the next job. */
  turn: number;
  /** Whether the lane's group has too many dead letters. A stopped lane gets no turns. */
  isStopped?: boolean;
}

/** The dead letters of a group. */
export interface DeadGroup {
  readonly dead: number;
  readonly isStopped: boolean;
}

/** The jobs of a priority that can start. The level itself is the lane of the jobs without a group. */
export interface Level extends Lane {
  /** The lanes of the groups, in the order of their turns. */
  readonly groups: LinkedList;
  /** The highest turn so far. */
  turns: number;
}
/** The ways to end a job from outside. Only the progress of a cancelled job is undone. */
export type Withdrawal = "cancelled" | "deleted";

/** A job that is about to be added. */
export type JobSource = Omit<EnqueueOperation, "type"> &
  Partial<Pick<JobContent, "topic" | "parent">>;

/** Says when a job becomes due. */
export interface DueTime {
  /** Cluster time in milliseconds at which the job becomes due, unless it is an appointment. */
  readonly dueAt: number;
  /** The appointment, in milliseconds since 1970. */
  readonly at: number | undefined;
}

/** A job that has not ended. */
export interface Job extends JobContent, Links {
  readonly queue: string;
  readonly id: string;
  /** "blocked": the job is due, but another job holds its key. */
  state: "delayed" | "blocked" | "ready" | "running" | "parked";
  /** Set when the job is parked. It stays while another worker tries the job. */
  parking?: Parking | undefined;
  /** Number of times that the job has run and was parked. */
  parkings?: number;
  /** Cluster time in milliseconds since which the job has this state, or at which it becomes due if it is delayed. */
  time: number;
  /** The moment in milliseconds since 1970 at which an appointment becomes due. `undefined` as soon as it is due. */
  at: number | undefined;
  /** The value of `order` of the queue when the job was added or became ready. */
  order: number;
  /** Whether the job holds its key. A job takes its key as soon as the job is due and the key is free, and keeps the key until it ends. */
  holdsKey: boolean;
  /** Number of attempts, including the present one. */
  attempt: number;
  /** Number of attempts that do not count, because their process was lost while it also ran other jobs. */
  sharedLosses?: number | undefined;
  /**
   * Whether the job has postponed itself since its last shared loss. Such a job is not a suspect, because it could otherwise hold a process
   * any number of times.
   */
  isCleared?: boolean | undefined;
  /** Key of the worker that runs the job. */
  worker: string | undefined;
  journal: JournalHead | undefined;
  /** Whether the last attempt has ended as "suspended". A signal shortens no other delay. */
  isSuspended: boolean;
  /** The waits with which the last attempt was suspended. */
  waits?: JobWaits | undefined;
  isUndoing: boolean;
  /** Set if the job was cancelled or deleted while it runs. This takes effect when its claim ends. */
  withdrawal: Withdrawal | undefined;
  /** The log index and the cluster time at which the job was added or redriven. */
  index: number;
  addedAt: number;
  /** The last progress that a handler has reported, as JSON text. It is for display only. */
  report: string | undefined;
  /** The reason of the last failure. */
  error: string | undefined;
  /** The last failed attempts, the oldest first. */
  failures?: readonly JobFailure[] | undefined;
  /** The stack trace of the current attempt's error. The worker sends it before it reports the failure. */
  stack?: string | undefined;
}

export interface Worker {
  readonly queue: string;
  /** The id of the release of its instance, if it has one, and its `migrationMarkOf`. */
  readonly release?: string | undefined;
  migrations?: string | undefined;
  concurrency: number;
  /** Number of claims so far. It is also the number of the last one. */
  claims: number;
  /** The claims of the running jobs, in ascending order. */
  readonly running: number[];
  /** The keys of these jobs, in the same order. */
  readonly jobs: string[];
  /** The claims in `running` whose jobs were cancelled or deleted. */
  aborted: readonly number[];
  /** Total number of aborted claims so far. */
  aborts: number;
  /** Whether the leader has noticed that the worker stopped asking for its jobs. Such a worker gets no new jobs. */
  isAway: boolean;
  /** The queue that holds the process of this worker for a suspect. */
  heldBy?: string | undefined;
}

/** Number of shared losses after which a job runs alone. One loss is not enough, because most lost processes are not the fault of a job. */
export const SUSPECT_FROM = 2;

export function isSuspect({ sharedLosses = 0, isCleared }: Readonly<Job>): boolean {
  return sharedLosses >= SUSPECT_FROM && isCleared !== true;
}

/** Returns the state of a job as users see it. */
export function stateOf({ state }: Readonly<Job>): JobState {
  return state === "ready" || state === "blocked" ? "waiting" : state;
}

export function keyOfJob(queue: string, id: string): string {
  return `${queue}\0${id}`;
}

export function keyOfWorker({ lease, request }: WorkerId): string {
  return `${lease}/${request}`;
}

/** Returns the content of an operation, a job or a dead letter. */
export function contentOf(source: Omit<JobSource, "queue" | "id">): JobContent {
  const { data, key, priority = "normal", group, nonce, limits, topic, parent, trace } = source;
  const content = { data, key, priority, group, nonce, limits, topic, ...(parent && { parent }) };
  if (source.replace) Object.assign(content, { replace: true });
  return trace === undefined ? content : Object.assign(content, { trace });
}

/** Returns whether a job or a dead letter was added with `replace`, and a later one with its key was, too. See `JobRecords.replaceable`. */
export function isReplaced(
  newest: Pick<ReadonlyMap<string, string>, "get">,
  queue: string,
  { id, key = "", replace }: Pick<Job, "id" | "key" | "replace">,
): boolean {
  return replace === true && newest.get(keyOfJob(queue, key)) !== id;
}

/** Returns a job that is not in any list yet. */
export function newJob(source: JobSource, journal?: JournalHead, isUndoing: boolean = false): Job {
  const { queue, id, at } = source;
  return {
    queue,
    id,
    ...contentOf(source),
    state: "ready",
    time: 0,
    at,
    order: 0,
    holdsKey: false,
    attempt: 0,
    worker: undefined,
    journal,
    isSuspended: false,
    isUndoing,
    withdrawal: undefined,
    index: 0,
    addedAt: 0,
    report: undefined,
    error: undefined,
    previous: undefined,
    next: undefined,
  };
}

/** Returns an empty queue. `time` is the cluster time in milliseconds. */
export function newQueue(name: string, time: number): Queue {
  return {
    name,
    ...DEFAULT_SETTINGS,
    isPaused: false,
    waiting: 0,
    delayed: 0,
    running: 0,
    parked: 0,
    dead: 0,
    finished: 0,
    undone: 0,
    ready: PRIORITIES.map(() => ({ ...NO_RECORDS, turn: 0, groups: { ...NO_RECORDS }, turns: 0 })),
    free: [],
    workers: 0,
    order: 0,
    highestId: "",
    deaths: 0,
    wakeAt: 0,
    ...newPace(time),
    capacity: {},
  };
}

/** The records that change often. */
export class JobRecords {
  readonly bounds: StoreBounds;
  readonly queues: Drafts<Queue>;
  readonly jobs: Drafts<Job>;
  readonly workers: Drafts<Worker>;
  /** Only a queue with parked jobs has such a list. */
  readonly parked: Drafts<ParkedList>;
  /** For each key that a job holds, the list of jobs that wait for this key. */
  readonly keys: Drafts<LinkedList>;
  /** For each key, the id of the newest job that was added with `replace`, while it is a job or a dead letter. */
  readonly replaceable: StateTable<string>;
  /** The lanes of the groups that have jobs which can start. */
  readonly groups: Drafts<Lane & Links>;
  /** The groups that have dead letters. The jobs without a group have the name "". */
  readonly deadGroups: StateTable<DeadGroup>;
  /** Whether `pause-jobs` is in effect. Each start of a job reads it, so it is also in memory. */
  areAllPaused = false;
  readonly pause: StateTable<{ readonly isPaused: boolean }>;

  constructor(tables: UndoableTables) {
    this.bounds = tables.bounds;
    this.queues = tables.drafts("queues", plainCodec<Queue>(), copyOfQueue);
    this.jobs = tables.drafts("jobs", plainCodec(sizeOfJob));
    this.workers = tables.drafts("workers", plainCodec(sizeOfWorker), copyOfWorker);
    this.parked = tables.drafts("parked-jobs", plainCodec<ParkedList>(), copyOfParked);
    this.keys = tables.drafts("job-keys", plainCodec<LinkedList>());
    this.replaceable = tables.table("replaceable-jobs", plainCodec());
    this.groups = tables.drafts("job-groups", plainCodec<Lane & Links>());
    this.deadGroups = tables.table("dead-letter-groups", plainCodec());
    this.pause = tables.table("jobs-paused", plainCodec());
  }

  /** Must be called after the tables were opened or restored. */
  load(): void {
    this.areAllPaused = this.pause.get("all")?.isPaused ?? false;
  }

  pauseAll(isPaused: boolean): void {
    this.areAllPaused = isPaused;
    this.pause.set("all", { isPaused });
  }
}

function sizeOfJob(job: Job): number {
  const { queue, id, data, key, group, nonce, report, error, stack, previous, next } = job;
  const texts = [
    queue,
    id,
    data,
    key,
    group,
    nonce,
    report,
    error,
    stack,
    previous,
    next,
    job.topic,
    job.parent?.queue,
    job.parent?.id,
    job.trace,
  ];
  const ofWorkflow = roughSizeOf(job.journal) + roughSizeOf(job.waits) + roughSizeOf(job.parking);
  return 100 + lengthOfAll(texts) + ofWorkflow + roughSizeOf(job.failures);
}

function sizeOfWorker({ queue, heldBy, jobs, aborted }: Worker): number {
  return 30 + lengthOfAll([queue, heldBy]) + lengthOfAll(jobs) + 8 * (jobs.length + aborted.length);
}

function copyOfQueue(queue: Queue): Queue {
  const ready = queue.ready.map((level) => ({ ...level, groups: { ...level.groups } }));
  return { ...queue, ready, free: queue.free.slice() };
}

function copyOfParked(list: ParkedList): ParkedList {
  return { ...list, cursors: { ...list.cursors } };
}

function copyOfWorker(worker: Worker): Worker {
  return { ...worker, running: worker.running.slice(), jobs: worker.jobs.slice() };
}

/** Changes the settings that are given. `null` selects the default. */
export function changeSettings(settings: QueueSettings, changes: SettingsChanges): void {
  for (const name of Object.keys(changes) as (keyof QueueSettings)[]) {
    const value = changes[name];
    if (value !== undefined) Reflect.set(settings, name, value ?? DEFAULT_SETTINGS[name]);
  }
  // Raises `maxMs` to a new `baseMs`, because the old maximum would otherwise cap the longer back-off.
  if (changes.maxMs === undefined)
    Object.assign(settings, { maxMs: Math.max(settings.maxMs, changes.baseMs ?? 0) });
}

/** Returns the defaults for the steps in a queue, after a change of its settings or with the limits of a job. */
export function stepRetriesOf(queue: Readonly<Queue>, changes: SettingsChanges = {}): Retries {
  const before = queue.stepRetries ?? STEP_RETRIES;
  const changed = (name: keyof Retries): number =>
    changes[name] === null ? STEP_RETRIES[name] : (changes[name] ?? before[name]);
  const maxMs = changes.maxMs ?? Math.max(changed("maxMs"), changes.baseMs ?? 0);
  return { maxAttempts: changed("maxAttempts"), baseMs: changed("baseMs"), maxMs };
}

/** Returns the number of jobs that count for `maxWaiting`. */
export function backlogOf(queue: Readonly<Queue> | undefined): number {
  return queue === undefined ? 0 : queue.waiting + queue.delayed + queue.parked;
}

/** Returns the limits for the waiting jobs and the dead letters of a queue. */
export function capacityOf({ capacity }: Pick<Queue, "capacity">): QueueCapacity {
  const { maxWaiting = MAX_WAITING, maxDeadLetters = MAX_DEAD_LETTERS } = capacity;
  const { maxTotalDeadLetters = GROUPS_IN_TOTAL * maxDeadLetters } = capacity;
  return { maxWaiting, maxDeadLetters, maxTotalDeadLetters };
}

/** Returns the limits that apply to a job: its own, or else those of its queue. */
export function limitsFor(
  queue: QueueSettings,
  { limits }: { readonly limits: JobLimits | undefined },
): Pick<QueueSettings, keyof JobLimits> {
  if (limits === undefined) return queue;
  const { maxAttempts, baseMs, maxMs, timeoutMs } = queue;
  const combined = { ...DEFAULT_SETTINGS, maxAttempts, baseMs, maxMs, timeoutMs };
  changeSettings(combined, limits);
  return combined;
}
