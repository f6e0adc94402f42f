/** Watches the workflows of a user: tells their steps, shortens their long waits, and finds code that belongs into a step. */

import { inspect } from "node:util";
import type { StepContext } from "../../../src/store/jobs/client/step.ts";
import { WorkflowRun } from "../../../src/store/jobs/client/workflow-run.ts";
import type { Scheduler } from "../../simulator/engine/scheduler.ts";
import { placeInCode, runningNow, within, type Running } from "./awaits.ts";
import type { Journal } from "./journal.ts";
import { endWithError, shortText, type RecordedCalls } from "./recorded-calls.ts";

type Request = Parameters<WorkflowRun["ask"]>[1];

export interface WatchedAttempt {
  /** Runs in place of the function of the workflow. */
  readonly main: () => unknown;
  /** Must be called when the handler has returned. Returns whether the function has ended, too. */
  readonly end: () => boolean;
}

interface WorkflowsParts {
  readonly scheduler: Scheduler;
  readonly journal: Journal;
  readonly recorded: RecordedCalls;
  readonly model: unknown;
  /** Returns whether the run has time for further long waits. */
  readonly hasTime: () => boolean;
  readonly onMistake: (text: string) => void;
}

/** Waits of up to this number of milliseconds keep their length. */
const SHORT_WAIT_MS = 1000;

/** With the usual pauses, a step that keeps failing would outlast the run, and no undo would be tested. */
const SHORT_BACKOFF = { baseMs: 100, maxMs: 300 };

const DAY_MS = 86_400_000;

/** Maximum number of copies of the model per run, because a model can be large. */
const MAX_COPIES = 200;

/** Makes `Running.onWorkflow` work. Returns the function that restores workflows. */
export function watchWorkflows(): () => void {
  const execute = Reflect.get(WorkflowRun.prototype, "execute");
  WorkflowRun.prototype.execute = function (main) {
    const watched = runningNow()?.onWorkflow?.(this, main) ?? main;
    return within(undefined, () => execute.call(this, watched));
  };
  return () => void (WorkflowRun.prototype.execute = execute);
}

/** The workflows of one run. A turn is what a function does after its start or after a result, until it waits again. */
export class Workflows {
  readonly #parts: WorkflowsParts;
  /** The calls in each turn of each job. */
  readonly #turns = new Map<string, string[]>();
  #copies = 0;

  constructor(parts: WorkflowsParts) {
    this.#parts = parts;
  }

  /** Watches one attempt of the job with this key. */
  watch(key: string, handler: Running, run: WorkflowRun, main: () => unknown): WatchedAttempt {
    const { scheduler, journal, onMistake } = this.#parts;
    const { task } = handler;
    const turns = this.#turns.get(key) ?? [];
    this.#turns.set(key, turns);
    const calls: string[] = [];
    let turn = 0;
    let before: { readonly step: number; readonly model: string } | undefined;
    const isReplay = (): boolean => turn < turns.length;
    const complain = (text: string): void => {
      const place = placeInCode();
      onMistake(`${task.name} ${text}${place === undefined ? "" : ` (${place})`}`);
    };
    const beginTurn = (): void => {
      const copies = isReplay() && this.#copies++ < MAX_COPIES;
      before = copies ? { step: scheduler.steps, model: this.#model() } : undefined;
    };
    const onCall = (call: string): void => {
      calls.push(call);
      // In a later event, other code may have changed the model.
      if (before?.step === scheduler.steps && before.model !== this.#model())
        complain(`repeats a change of the model outside of a step, before it reaches ${call}`);
      before = undefined;
    };
    const endTurn = (): void => {
      // A pause can change the order within a turn.
      const now = calls.splice(0).toSorted().join(" and ") || "no further call";
      const first = run.isUndoing ? now : (turns[turn] ??= now);
      turn += 1;
      if (now !== first) complain(`reaches ${now}, where an earlier attempt has reached ${first}`);
    };
    const ask = run.ask.bind(run);
    run.ask = (name, request) =>
      within(undefined, () => {
        const result = ask(name, this.#watched(handler, name, request));
        const call = `flow.${request.kind}('${name}')`;
        const onResult = (value: unknown): void => {
          endTurn();
          beginTurn();
          if (request.kind === "step" || isReplay()) return;
          const text = request.kind === "sleep" ? "ends" : `returns ${shortText(value)}`;
          journal.begin(task, "call", call).end("ok", `${call} ${text}`);
        };
        onCall(call);
        result.then(onResult, onResult);
        return result;
      });
    this.#watchRestart(handler, run, onCall);
    const outside: Running = {
      task,
      onImpure: (what) => complain(`${what} outside of a step`),
      onAwait: () => (isReplay() ? undefined : handler.onAwait()),
    };
    let state: "new" | "waiting" | "ended" = "new";
    return {
      async main(): Promise<unknown> {
        state = "waiting";
        beginTurn();
        try {
          return await within(outside, main);
        } finally {
          state = "ended";
          onCall("its end");
        }
      },
      end(): boolean {
        if (state !== "new") endTurn();
        return state === "ended";
      },
    };
  }

  #watchRestart({ task }: Running, run: WorkflowRun, onCall: (call: string) => void): void {
    const restart = run.restart.bind(run);
    run.restart = (data) => {
      const call = `flow.restart(${data})`;
      onCall(call);
      this.#parts.journal.begin(task, "call", call).end("ok", call);
      return within(undefined, () => restart(data));
    };
  }

  #model(): string {
    return inspect(this.#parts.model, { depth: 5, customInspect: false });
  }

  #watched(handler: Running, name: string, request: Request): Request {
    if (!("options" in request)) {
      const { delayMs, at } = request;
      const now = globalThis.Date.now();
      const shortAt = at && now + this.#shortened(at - now);
      return { ...request, delayMs: delayMs && this.#shortened(delayMs), at: shortAt };
    }
    const { options } = request;
    const { backoff = SHORT_BACKOFF } = options;
    const undo = options.undo && this.#told(handler, `the undo of '${name}'`, options.undo);
    const revertWrites =
      options.revertWrites &&
      this.#told(handler, `the revertWrites of '${name}'`, options.revertWrites);
    const told = { ...options, undo, revertWrites, backoff };
    if (request.kind === "child") return { ...request, options: told };
    return {
      ...request,
      run: this.#told(handler, `the step '${name}'`, request.run),
      options: told,
    };
  }

  /** A longer wait stays longer. At the end of a run, waits outlast it, because a workflow may loop forever. */
  #shortened(delayMs: number): number {
    if (delayMs <= SHORT_WAIT_MS) return delayMs;
    if (!this.#parts.hasTime()) return Math.max(delayMs, DAY_MS);
    return SHORT_WAIT_MS + Math.ceil(100 * Math.log(delayMs / SHORT_WAIT_MS));
  }

  /** Returns a step or an undo that is a part of the story, and whose process can die. */
  #told(handler: Running, label: string, run: (step: StepContext, result: unknown) => unknown) {
    const { journal, recorded } = this.#parts;
    return async (step: StepContext, result?: unknown): Promise<unknown> => {
      const { end } = journal.begin(handler.task, "call", label, `starts ${label}`);
      recorded.watch(step.tx, "tx");
      try {
        const value = await within(handler, () => run(step, result));
        end("ok", `${label} returns${value === undefined ? "" : ` ${shortText(value)}`}`);
        const interruption = handler.onAwait(`${label}, before its end is recorded`);
        if (interruption !== undefined) await new Promise<void>((resume) => interruption(resume));
        return value;
      } catch (error) {
        endWithError(end, `${label} throws`, error);
        throw error;
      }
    };
  }
}
