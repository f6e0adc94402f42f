/**
 * Runs the code of an application with a time limit, so that an endless loop cannot stop a member. The client's retries would otherwise
 * hang one leader after the other. `node:vm` starts a thread for each time limit, so one limit covers all commands or queries of a turn.
 * Commands and queries take turns, so that neither can starve the other.
 */

import { createContext, Script } from "node:vm";
import { rejection } from "../../../raft/errors.ts";
import type { Clock } from "../../../raft/interfaces/clock.ts";
import type { Logger } from "../../../raft/interfaces/logger.ts";
import { isObject } from "../../../raft/util/objects.ts";
import { withoutContext } from "../protocol/empty-context.ts";
import { restAfter } from "../../../raft/util/rest.ts";

/**
 * Calls `run`, which calls `onDone` after each task. After `timeoutMs`, it may interrupt `run` and throw an error with the code
 * `ERR_SCRIPT_EXECUTION_TIMEOUT`. If it returns `"excused"` instead, the interruption does not count against the task.
 */
export type RunCommands = (run: (onDone?: () => void) => void, timeoutMs: number) => unknown;

/** A command or a query. */
export interface Task {
  /** The name of the module and of the command or query, such as `seats.reserve`. */
  readonly label: string;
  /** Whether an earlier run has exceeded the limit. */
  wasSlow: boolean;
  /** Total duration of its runs in milliseconds. */
  ms: number;
}

/** Length of a turn in milliseconds. No new task starts after this time, so that the member can send its heartbeats. */
export const TURN_MS = 10;

/** A task that takes more than this many milliseconds is logged. The value equals the default heartbeat interval. */
export const SLOW_MS = 50;

/**
 * Extra time before a task that has exceeded its limit is interrupted. During this time each read and write throws, so the
 * interruption hits the code of the task and not the code of the tables.
 */
const GRACE_MS = 20;

/** The rest after a slow turn. Without it, the slow turns of commands and queries would add up. */
const REST = { factor: 0.2 };

const IDLE =
  "the process hardly ran in this time: it was paused or short of processor time, or the call waits for I/O";

export class TimeLimit {
  /** Total time in milliseconds that `runSome` has taken. */
  spentMs = 0;
  readonly #clock: Clock;
  readonly #limitMs: number;
  readonly #runCommands: RunCommands;
  #deadline = Infinity;
  #restUntil = -Infinity;
  /** Time of the first `checkAsync` since the event loop has last turned. */
  #busySince: number | undefined;
  /**
   * CPU time of the process at `#busySince`. `#turnCpuMs` is the same at the start of the last turn. Both only affect the advice in
   * messages.
   */
  #busyCpuMs = 0;
  #turnCpuMs = 0;
  /**
   * Queue of the functions that start a turn. The first entry has the current turn. Commands, new queries and `#paused` each have at most
   * one entry.
   */
  readonly #line: (() => void)[] = [];
  /** The functions that resume paused `async` queries. `#isResuming` says whether a turn for them is scheduled. */
  readonly #paused: (() => void)[] = [];
  #isResuming = false;
  /** Time in milliseconds that resumed `async` queries have taken since the start of their last turn. */
  #resumedMs = 0;

  constructor(clock: Clock, limitMs: number, runCommands: RunCommands) {
    this.#clock = clock;
    this.#limitMs = limitMs;
    this.#runCommands = runCommands;
  }

  /** Number of `async` queries that wait for a turn to continue. */
  get paused(): number {
    return this.#paused.length;
  }

  /** Throws if the running task has exceeded the limit. */
  check(): void {
    if (this.#clock.now() > this.#deadline) throw this.error("the call");
  }

  /** Calls `start` after all earlier turns, and any pause after them, have ended. The caller must then call `endTurn`. */
  waitForTurn(start: () => void): void {
    if (this.#line.push(start) > 1) return;
    if (this.#isResting) this.defer(start);
    else start();
  }

  endTurn(): void {
    this.#line.shift();
    const [next] = this.#line;
    if (next !== undefined) this.defer(next);
  }

  /** Resolves when an `async` query may continue. The code after an `await` can be slow too, so it also needs a turn. */
  pause(): Promise<void> {
    return new Promise((resolve) => {
      this.#paused.push(resolve);
      if (!this.#isResuming) this.#resumeSome();
    });
  }

  #resumeSome(): void {
    const clock = this.#clock;
    // Paused queries use up their last turn before they wait for a new one. Otherwise a fast query would wait for a slow task at each range.
    const needsTurn = this.#resumedMs > TURN_MS;
    if (needsTurn) this.#resumedMs = 0;
    let startedAt: number | undefined;
    const resume = (): void => {
      startedAt ??= clock.now();
      if (clock.now() <= startedAt + TURN_MS) this.#paused.shift()?.();
    };
    const end = (): void => {
      startedAt ??= clock.now();
      this.#resumedMs += clock.now() - startedAt;
      this.restAfter(startedAt);
      if (needsTurn) this.endTurn();
      this.#isResuming = this.#paused.length > 0;
      if (this.#isResuming) this.defer(() => this.#resumeSome());
    };
    const start = (): void => {
      // Each query gets its own deferred callback, so its code has run before the next callback checks the time.
      for (let left = this.#paused.length; left > 0; left -= 1) clock.defer(resume);
      clock.defer(end);
    };
    this.#isResuming = true;
    if (needsTurn) this.waitForTurn(start);
    else start();
  }

  /** Whether no task may run now, so that the member can exchange messages with the others. */
  get #isResting(): boolean {
    return this.#clock.now() < this.#restUntil;
  }

  /** Calls `callback` in a later iteration of the event loop, once the pause after a slow turn has ended. */
  defer(callback: () => void): void {
    if (this.#isResting) this.#clock.setTimer(this.#restUntil - this.#clock.now(), callback);
    else this.#clock.defer(callback);
  }

  /** Like `check`, for the code after an `await`. Throws if such code has kept the event loop from turning for longer than the limit. */
  checkAsync(label: string): void {
    if (this.#deadline < Infinity) return;
    const now = this.#clock.now();
    if (this.#busySince === undefined) {
      this.#clock.defer(() => (this.#busySince = undefined));
      this.#busySince = now;
      this.#busyCpuMs = cpuMs();
    }
    if (now <= this.#busySince + this.#limitMs) return;
    this.restAfter(this.#busySince);
    throw this.error(label, this.#busyCpuMs);
  }

  /** Pauses all tasks briefly if the member has been blocked since `startedAt` for more than `SLOW_MS`. */
  restAfter(startedAt: number): void {
    const now = this.#clock.now();
    // The time limit bounds a turn. Any time beyond that means that the process was paused, which needs no rest.
    const blockedMs = Math.min(now - startedAt, TURN_MS + this.#limitMs + GRACE_MS);
    if (blockedMs > SLOW_MS) this.#restUntil = now + restAfter(blockedMs, REST);
  }

  error(label: string, startCpuMs: number = this.#turnCpuMs): Error {
    const why = wasIdle(startCpuMs, this.#limitMs)
      ? `but ${IDLE}`
      : "because it blocks the member: make it faster, or raise commandTimeoutMs";
    const text = `${label} was interrupted after ${this.#limitMs} ms, ${why}`;
    return rejection("RAFT_COMMAND_FAILED", text);
  }

  /**
   * Runs as many tasks as fit into a turn, and returns their results. If the next task has exceeded the limit for the second time, it is
   * returned as `late`. The first time is forgiven, because the process may have been paused.
   */
  runSome<Each extends Task, Result>(
    tasks: readonly Each[],
    run: (task: Each) => Result,
    logger: Logger | undefined,
  ): { readonly results: readonly Result[]; readonly late: Each | undefined } {
    const clock = this.#clock;
    const results: Result[] = [];
    let running: Each | undefined;
    let slow: Each | undefined;
    let startedAt = 0;
    const runAll = (onDone?: () => void): void => {
      const end = clock.now() + TURN_MS;
      for (const task of tasks) {
        startedAt = clock.now();
        if (startedAt > end && results.length > 0) return;
        this.#deadline = startedAt + this.#limitMs;
        running = task;
        const result = run(task);
        const now = clock.now();
        if (now > this.#deadline) return;
        if (now > startedAt + SLOW_MS) slow = task;
        task.ms += now - startedAt;
        onDone?.();
        results.push(result);
        running = undefined;
      }
    };
    const turnStartedAt = clock.now();
    this.#turnCpuMs = cpuMs();
    try {
      const timeoutMs = TURN_MS + this.#limitMs + GRACE_MS;
      if (withoutContext(() => this.#runCommands(runAll, timeoutMs)) === "excused")
        running = undefined;
    } catch (error) {
      if (!isObject(error) || error["code"] !== "ERR_SCRIPT_EXECUTION_TIMEOUT") throw error;
    } finally {
      this.#deadline = Infinity;
    }
    this.spentMs += clock.now() - turnStartedAt;
    this.restAfter(turnStartedAt);
    // The interruption can also come just after a task has ended.
    const late = running === tasks[results.length] ? running : undefined;
    if (late !== undefined) late.ms += clock.now() - startedAt;
    const blocking = late ?? slow;
    if (blocking !== undefined)
      logger?.warn(
        wasIdle(this.#turnCpuMs, Math.min(SLOW_MS, this.#limitMs))
          ? `${blocking.label} took more than ${SLOW_MS} ms, but ${IDLE}`
          : `${blocking.label} has blocked this member for more than ${SLOW_MS} ms`,
      );
    if (late === undefined || late.wasSlow) return { results, late };
    late.wasSlow = true;
    return { results, late: undefined };
  }
}

/** Whether the process has computed for less than half of `durationMs` since its processor time was `startCpuMs`. */
function wasIdle(startCpuMs: number, durationMs: number): boolean {
  return cpuMs() - startCpuMs < durationMs / 2;
}

function cpuMs(): number {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1000;
}

let sandbox: { readonly script: Script; readonly context: { run?: unknown } } | undefined;

/** The default for `RunCommands`. */
export function runWithTimeLimit(run: () => void, timeoutMs: number): void {
  sandbox ??= { script: new Script("run()"), context: createContext({}) };
  const { script, context } = sandbox;
  context.run = run;
  try {
    script.runInContext(context, { timeout: Math.ceil(timeoutMs), displayErrors: false });
  } finally {
    context.run = undefined;
  }
}
