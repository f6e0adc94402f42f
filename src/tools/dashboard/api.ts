/**
 * The requests of the page and their answers. A question is `GET ?ask=NAME` with its fields in the query, and a change is `POST ?do=NAME` with
 * its fields as JSON. All fields are texts, and all moments are in milliseconds since 1970. The page is compiled for browsers, so this file
 * must not import the rest of the package.
 */

import type { DashboardState } from "./state.ts";

/** The views of the page. */
export const VIEWS = ["cluster", "queues", "schedules", "tables", "usage", "releases"] as const;

/** A view of the page. */
export type View = (typeof VIEWS)[number];

/** The settings of the page, which are a part of its HTML. */
export interface PageSettings {
  readonly allowsChanges: boolean;
  /** The views that the page offers. It opens with the first view. */
  readonly views: readonly View[];
}

/** The answer to each question. */
export interface Answers {
  readonly state: DashboardState;
  readonly queues: Page<Queue>;
  /** A page of jobs, and their queue. `queue` is `undefined` if the queue does not exist. */
  readonly jobs: Page<JobLine> & { readonly queue: Queue | undefined };
  readonly job: { readonly job: Job | undefined };
  readonly schedules: Page<Schedule>;
  readonly tables: TableList;
  readonly sizes: readonly Size[];
  /** The sums of all members, except for the `unreachable` ones. */
  readonly calls: { readonly calls: readonly Calls[]; readonly unreachable: readonly string[] };
  readonly indexes: { readonly indexes: readonly Index[] };
  readonly releases: {
    readonly releases: readonly Release[];
    readonly migrations: readonly Migration[];
    readonly remarks: readonly string[];
  };
  readonly rows: Page<Row> & { readonly columns: readonly string[]; readonly moreColumns: number };
  readonly key: { readonly found: ShownKey | undefined };
}

/** The names of the changes. */
export type Change =
  | "member"
  | "pause"
  | "resume"
  | "retry-dead"
  | "delete-dead"
  | "add-job"
  | "retry-job"
  | "send-signal"
  | "cancel-job"
  | "delete-job"
  | "run-schedule"
  | "save-key"
  | "delete-key";

/** The answer to a change, and to each request that fails. */
export interface Outcome {
  readonly text: string;
  /** Set if the request has failed because the cluster does not answer. */
  readonly isClusterDown?: true;
}

/** A page of a list. A search can stop before its page is full. */
export interface Page<Item> {
  readonly items: readonly Item[];
  /** The field `after` for the next page. `undefined` at the end of the list. */
  readonly next: string | undefined;
}

/** Number of items in a full page. */
export const PAGE_SIZE = 50;

/** A queue as the page shows it. The fields mean the same as in `QueueInfo`. */
export interface Queue {
  readonly name: string;
  readonly isPaused: boolean;
  readonly waiting: number;
  readonly delayed: number;
  readonly parked: number;
  readonly running: number;
  readonly dead: number;
  readonly finished: number;
  readonly undone: number;
  readonly workers: number;
  readonly maxAttempts: number;
  readonly maxRunning: number;
  readonly maxWaiting: number;
  readonly maxTotalDeadLetters: number;
  readonly stoppedGroups: number;
  readonly rateLimit?: { readonly max: number; readonly perMs: number } | undefined;
}

/** A job in a list. Long texts are cut. */
export interface JobLine {
  readonly id: string;
  readonly state: string;
  /** When the job entered its current state, or when it becomes due. */
  readonly at: number;
  readonly attempts: number;
  readonly data: string;
  readonly error: string | undefined;
  /** The three longest waits of a workflow. `moreWaits` counts the others. */
  readonly waits: readonly {
    readonly kind: string;
    readonly name: string;
    readonly since: number;
  }[];
  readonly moreWaits: number;
}

/** A job as the page shows it. The fields mean the same as in `JobInfo`. `data`, `progress` and `result` are JSON from `valueToJson`. */
export interface Job {
  readonly state: string;
  readonly data: string;
  readonly progress: string | undefined;
  readonly result: string | undefined;
  readonly resultProblem: string | undefined;
  readonly error: string | undefined;
  readonly stack: string | undefined;
  readonly attempts: number;
  readonly failures: readonly { readonly at: number; readonly error: string }[];
  readonly key: string | undefined;
  readonly group: string | undefined;
  readonly priority: string;
  readonly process: string | undefined;
  readonly parent: JobAddress | undefined;
  readonly times: Readonly<Record<"Added" | "Due" | "Started" | "Ended", number | undefined>>;
  /** A page of the steps of a workflow. By default it has the latest ones, after the earlier ones that still wait. */
  readonly steps: readonly Step[];
  /** Number of steps before the page, and of all steps. `stepCount` is `undefined` if the job has no journal. */
  readonly earlierSteps: number;
  readonly stepCount: number | undefined;
}

export type JobAddress = Readonly<Record<"queue" | "id", string>>;

/** Number of steps in a full page. */
export const SHOWN_STEPS = 100;

/** A step or a wait of a workflow. The fields mean the same as in `StepInfo`, but long texts are cut. */
export interface Step {
  readonly kind: string;
  readonly name: string;
  readonly signals: readonly string[] | undefined;
  readonly child: JobAddress | undefined;
  readonly state: string;
  readonly result: string | undefined;
  readonly error: string | undefined;
  /** The latest attempts. `attemptCount` counts all. */
  readonly attempts: readonly {
    readonly startedAt: number;
    readonly endedAt: number;
    readonly error: string | undefined;
  }[];
  readonly attemptCount: number;
  readonly startedAt: number;
  readonly endedAt: number | undefined;
  readonly dueAt: number | undefined;
}

/** A schedule as the page shows it. The fields mean the same as in `ScheduleInfo`. */
export interface Schedule {
  readonly name: string;
  readonly queue: string;
  readonly cron?: string | undefined;
  readonly everyMs?: number | undefined;
  readonly timeZone: string;
  readonly last: number | undefined;
  readonly next: number | undefined;
  readonly skipped: number;
  readonly lastSkipped:
    { readonly at: number; readonly reason: "overlap" | "late" | "full" } | undefined;
  readonly isQueueFull: boolean;
}

/** See `SizeInfo`. */
type Size = Record<"kind" | "name", string> &
  Record<"rows" | "bytes", number> & { isEstimate: boolean };

/** See `CallCount`. */
type Calls = Record<"kind" | "module" | "name", string> &
  Record<"calls" | "errors" | "conflicts" | "ms", number>;

interface TableList {
  /** The first segments of the keys. Each group is either a module with its `tables`, or a plain table, for which `tables` is empty. */
  readonly groups: readonly { readonly name: string; readonly tables: readonly string[] }[];
  /** Whether the search has left out some keys. */
  readonly isPartial: boolean;
}

/** An index of a table. The fields mean the same as in `IndexInfo`. */
export interface Index {
  /** The prefix of the rows. */
  readonly table: string;
  readonly name: string;
  readonly fields: readonly string[];
  /** Whether rows can be listed in its order. */
  readonly listsRows: boolean;
  /** A sentence about an index that is incomplete or has conflicts. */
  readonly remark: string | undefined;
  readonly obstacles: readonly string[];
}

/** The beginning of a value, in one line. */
export interface Cell {
  readonly type: "text" | "number" | "word" | "date" | "bytes" | "nested";
  readonly text: string;
}

export interface Row {
  readonly key: string;
  /** The value, unless its fields are in `cells`. */
  readonly value: Cell | undefined;
  /** One cell per column. A cell is `null` if the value lacks that field. */
  readonly cells: readonly (Cell | null)[];
  readonly expiresInMs: number | undefined;
}

export interface ShownKey {
  /** The whole value, as JSON from `valueToJson`. */
  readonly json: string;
  /** Log index of the last write. */
  readonly index: number;
  readonly expiresInMs: number | undefined;
}

/** The fields of `ReleaseInfo` that the page shows. */
export interface Release {
  readonly id: string;
  readonly isActive: boolean;
  readonly modules: readonly { readonly name: string; readonly version: string }[];
  readonly instances: readonly {
    readonly id: string;
    readonly state: "starting" | "held" | "ready" | "unreachable";
  }[];
}

/** The fields of `MigrationInfo` that the page shows. */
export interface Migration extends Readonly<Record<"module" | "table" | "name" | "state", string>> {
  readonly rows: number;
  readonly failedRows: number;
  readonly failures: readonly { readonly key: string }[];
}
