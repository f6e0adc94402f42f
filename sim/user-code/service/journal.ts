/** The journal of a run: what the processes of a user's service have done, in the user's terms. The story and the page show it. */

import type { WorkloadWorld } from "../../simulator/cluster/application.ts";
import { newOperation, type ClientOperation } from "../../simulator/engine/trace.ts";
import type { ServiceBar } from "../../simulator/report/report-page.ts";

/** A call of the workload, or an attempt of a job. */
export interface Task {
  /** Such as `request 3` or `mail job 2`. All attempts of a job have the same name. */
  readonly name: string;
  /** Such as `client 1` or `worker 4`. */
  readonly process: string;
  readonly processNumber: number;
  readonly job: { readonly id: string; readonly data: string } | undefined;
}

export interface Line {
  readonly step: number;
  readonly timeUs: number;
  readonly task: Task;
  readonly text: string;
  /** The bar that begins or ends here. */
  readonly bar: Bar;
}

export interface Bar extends ServiceBar {
  readonly task: Task;
}

type Outcome = NonNullable<ClientOperation["outcome"]>;

/** Something that has begun. */
export interface Activity {
  /** Adds it to the history, so that the totals count it. */
  readonly count: () => void;
  /** Only the first call has an effect. `text` becomes a line. `result` is added to the label of the bar. */
  readonly end: (outcome: Outcome, text?: string, result?: string) => void;
}

export class Journal {
  readonly lines: Line[] = [];
  readonly bars: Bar[] = [];
  /** The calls of `db` and of handlers. */
  readonly history: ClientOperation[] = [];
  readonly #world: WorkloadWorld<ClientOperation>;
  readonly #open = new Map<Bar, Activity>();
  readonly #dead = new Set<string>();
  #moments = 0;

  constructor(world: WorkloadWorld<ClientOperation>) {
    this.#world = world;
  }

  /** Begins a bar with this label. `text` becomes a line. */
  begin(task: Task, type: Bar["type"], label: string, text?: string): Activity {
    // A callback of `then` can still run in a dead process.
    if (this.#dead.has(task.process)) return { count: () => undefined, end: () => undefined };
    const { scheduler, onInvoke, onReturn } = this.#world;
    const fromUs = this.#moment();
    const bar: Bar = { task, type, label, fromUs, toUs: Infinity, outcome: "open" };
    let operation: ClientOperation | undefined;
    const activity: Activity = {
      count: () => {
        operation = newOperation(scheduler, this.history.length, task.processNumber, label);
        this.history.push(operation);
        onInvoke(operation);
      },
      end: (outcome, last, result) => {
        if (!this.#open.delete(bar)) return;
        Object.assign(bar, { outcome, toUs: this.#moment() });
        if (result !== undefined) bar.label += ` → ${result}`;
        this.#add(bar, last);
        if (operation === undefined) return;
        const said = outcome === "ok" ? { answer: result } : { error: result };
        onReturn(Object.assign(operation, { outcome, endStep: scheduler.steps }, said));
      },
    };
    this.bars.push(bar);
    this.#open.set(bar, activity);
    this.#add(bar, text);
    return activity;
  }

  holdsLock(task: Task): boolean {
    return [...this.#open.keys()].some((bar) => bar.type === "lock" && bar.task === task);
  }

  /** The process of this task dies, which ends all that it has begun. */
  onDeath(task: Task, text: string): void {
    this.begin(task, "death", text, text).end("ok");
    this.#dead.add(task.process);
    for (const [bar, { end }] of this.#open) {
      if (bar.task.process !== task.process) continue;
      const isOther = bar.type === "task" && bar.task !== task;
      end("unknown", isOther ? `ends, because ${task.process} has died` : undefined, "cut short");
    }
  }

  #add(bar: Bar, text: string | undefined): void {
    const { steps: step, nowUs: timeUs } = this.#world.scheduler;
    if (text !== undefined) this.lines.push({ step, timeUs, task: bar.task, text, bar });
  }

  /** Code takes no simulated time. A tiny fraction lets the page show the order within a microsecond. */
  #moment(): number {
    this.#moments += 1;
    return this.#world.scheduler.nowUs + this.#moments / 1e7;
  }
}
