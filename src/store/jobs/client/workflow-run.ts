/**
 * One attempt of a workflow. The function only asks for steps and waits. One loop does the rest, always the first of these that is possible:
 *
 * 1. Record new entries.
 * 2. Release the earliest recorded result that the function has asked for, and let all promises run.
 * 3. Park the job if the function has not asked for some record, because other code has written the journal.
 * 4. Start steps and children and end one wait, or run the next undo.
 * 5. Wait for a running step. If none is running, end the attempt.
 *
 * So steps depend only on recorded results, in the same order in all attempts. If the attempt ends first, its promises never settle.
 */

import { messageOf, RaftError, rejection } from "../../../raft/errors.ts";
import { format } from "../../../raft/util/format.ts";
import { throwIfInvalid } from "../../../raft/util/check-options.ts";
import { stepNameRule } from "../protocol/job-operations.ts";
import { JOURNAL_IS_FULL, type NewEntry } from "../protocol/journals.ts";
import { loopOf } from "../../client/event-loop.ts";
import { outcomeOf, reasonFrom, type JobAttempt, type Outcome } from "./attempt.ts";
import { Children } from "./children.ts";
import { FlowCalls, type Request, type StepError } from "./flow-calls.ts";
import { dueTimeOf, Journal, type Label } from "./journal.ts";
import { Parkings } from "./parking.ts";
import { Recorder, type RefusedEntries } from "./recorder.ts";
import { Replay } from "./replay.ts";
import { StepAttempt, type Task } from "./step.ts";
import { Undos } from "./undo.ts";
import { childEnds, firstEnd, firstMoment, namesOf, type Wait, type WaitEnd } from "./waits.ts";

/** Minimum time in milliseconds until a running attempt asks for the cluster time, which can stand still. */
const MIN_TIMER_MS = 25;

/** Time in milliseconds for which a step in a loop over signals can delay a later event. The step may be waiting for this event. */
const HOLD_MS = 10_000;

/** Time in milliseconds after which a running attempt asks again whether the clocks of the members agree. */
const CLOCKS_MS = 1000;

/** Time in milliseconds for which a step after `flow.fail` can call `retryAfter` without using attempts. The undo waits for this step. */
const CLEAN_UP_MS = 600_000;

export class WorkflowRun {
  readonly #journal = new Journal();
  readonly #job: JobAttempt;
  readonly #calls: FlowCalls;
  readonly #recorder: Recorder;
  readonly #parkings: Parkings;
  readonly #undos: Undos;
  readonly #children: Children;
  readonly #running = new Map<string, StepAttempt>();
  /** The last attempt of a step or an undo that has failed. */
  #failure: { readonly entry: NewEntry; readonly step: StepAttempt } | undefined;
  /** The last wait that has ended for the function, if it took a signal, and how many milliseconds the workers have been late since. */
  #lastEnd: { readonly wait: Wait; readonly lagMs: number } | undefined;
  /** Whether a step is due, but the worker is stopping. */
  #mustHandOver = false;
  #hasWarned = false;
  /** Whether the function is reacting to its start or to a result. */
  #isItsTurn = false;
  #isOver = false;
  /** Ends the query that waits for a signal. */
  #listening: AbortController | undefined;
  #wake: () => void = () => undefined;

  constructor(job: JobAttempt) {
    this.#job = job;
    const journal = this.#journal;
    const calls = (this.#calls = new FlowCalls(job, journal, this.#running));
    this.#recorder = new Recorder(job, journal, calls, (refusal, writer) =>
      this.#onRefused(refusal, writer),
    );
    this.#parkings = new Parkings(job, journal, calls);
    this.#undos = new Undos(job, journal, calls.steps);
    this.#children = new Children(job, journal, (entry) => this.#recorder.add(entry));
  }

  get isUndoing(): boolean {
    return this.#job.job.isUndoing;
  }

  /** Returns the promise of a step or a wait. */
  ask(given: string, request: Request): Promise<unknown> {
    throwIfInvalid(stepNameRule(`the name of a ${request.kind}`, given));
    this.#checkCaller();
    const promise = this.#calls.add(given, request);
    this.#onProgress();
    return promise;
  }

  ran(old: string, next: string): boolean {
    this.#checkCaller();
    return this.#calls.replay.ran(old, next);
  }

  fail(given: string): never {
    this.#checkCaller();
    const error = new RaftError("RAFT_JOB_FAILED", reasonFrom(given));
    if (this.#calls.outcome === undefined && this.#calls.reason === undefined) {
      this.#calls.reason = error.message;
      this.#calls.failWaits(error);
    }
    this.#wake();
    throw error;
  }

  /**
   * Ends the function when it awaits or returns the result. An exception would run the steps of `catch`, and a loop with `try` would never
   * restart.
   */
  restart(data: string): PromiseLike<never> {
    this.#checkCaller();
    if (this.#calls.outcome === undefined) this.#calls.nextData = data;
    return {
      // oxlint-disable-next-line unicorn/no-thenable -- A promise would not notice that it is awaited.
      then: () => {
        this.#onOutcome({ value: undefined });
        return new Promise<never>(() => undefined);
      },
    };
  }

  #onOutcome(outcome: Outcome): void {
    this.#calls.outcome ??= outcome;
    this.#onProgress();
  }

  /** Runs the attempt. Settles like a handler. */
  async execute(main: () => unknown): Promise<unknown> {
    const job = this.#job;
    job.runSteps((reason) => {
      this.#parkings.cancelTimer();
      for (const step of this.#running.values()) step.abort(reason);
      this.#wake();
    });
    try {
      if (job.job.journal !== undefined) await this.#recorder.read(job.job.journal);
      if (job.isAborted) return undefined;
      this.#recorder.warnIfLarge();
      this.#calls.replay = new Replay(this.#journal);
      this.#isItsTurn = true;
      void outcomeOf(main).then((outcome) => this.#onOutcome(outcome));
      return await this.#loop();
    } finally {
      this.#isOver = true;
      this.#listening?.abort();
      this.#parkings.cancelTimer();
    }
  }

  async #loop(): Promise<unknown> {
    const [job, calls, recorder] = [this.#job, this.#calls, this.#recorder];
    const { clock } = job.host;
    for (;;) {
      await (loopOf(clock).admit(undefined) ?? new Promise<void>((done) => clock.defer(done)));
      this.#isItsTurn = false;
      if (!recorder.isDue) {
        if (this.#release()) continue;
        if (this.#isMismatch && this.#running.size === 0) return this.#onMismatch();
        if (this.#isMismatch) this.#parkings.parkSoon(this.#parkings.ofMismatch);
        const dueAt = this.#isActive && !this.#isMismatch ? this.#advance() : Infinity;
        recorder.suspects ??= new Set(this.#running.keys());
        if (!recorder.hasEntries) {
          if (this.#running.size === 0 && !this.#isDistracted) return this.#end(dueAt);
          if (!calls.rejectDropped()) await this.#wait(dueAt);
        }
      }
      if (!recorder.isDue) continue;
      if (this.#isActive && recorder.runAhead()) {
        this.#isItsTurn = true;
        await new Promise<void>((done) => clock.defer(done));
        this.#isItsTurn = false;
        if (this.#isActive && recorder.leaveToEnd()) return this.#end(Infinity);
        if (this.#isActive && calls.replay.isMatch && !calls.hasEnded && !job.host.isStopping())
          for (const call of calls.open.values()) if (call.kind === "step") this.#announce(call);
      }
      await recorder.record();
      this.#release();
    }
  }

  /** Whether steps start. */
  get #isActive(): boolean {
    if (this.#job.isAborted || this.#job.hasChosenEnd || this.#parkings.ofStep) return false;
    return !this.isUndoing || this.#failure?.entry.type !== "failed";
  }

  /** The open waits that can still end. */
  get #waits(): readonly Wait[] {
    if (!this.#isActive || this.isUndoing || this.#calls.outcome !== undefined) return [];
    return [...this.#calls.open.values()].filter((call) => call.kind !== "step");
  }

  /** The calls and undos that can keep the job from going on. */
  get #awaited(): readonly Label[] {
    const { children, undoable } = this.#journal;
    if (this.isUndoing && children.size > 0)
      return [...children].map((name) => ({ kind: "child", name }));
    const name = undoable.at(-1) ?? "";
    if (this.isUndoing) return (["revert", "undo"] as const).map((kind) => ({ kind, name }));
    const open = [...this.#calls.open.values()];
    if (this.#calls.outcome === undefined) return open;
    return open.filter((call) => "options" in call && !this.#journal.of(call)?.child);
  }

  /** Whether the function waits for a promise that does not come from `flow`. */
  get #isDistracted(): boolean {
    return this.#isActive && this.#calls.outcome === undefined && this.#calls.open.size === 0;
  }

  /** Whether the function has missed a record or repeats a step. Valid only after all results were released. An undo needs no exact match. */
  get #isMismatch(): boolean {
    return !this.#calls.replay.isMatch && this.#isActive && !this.isUndoing && !this.#isDistracted;
  }

  /** Throws if a step or other code calls `flow`. While steps run, such a call is recognized because it is not the function's turn. */
  #checkCaller(): void {
    if (this.#isOver && this.#calls.outcome !== undefined)
      throw rejection("RAFT_INVALID_COMMAND", "the workflow has ended, so `flow` cannot be used");
    if (this.#isItsTurn || this.#running.size === 0) return;
    const text = "`flow` cannot be used inside a step, or after awaiting a promise of other code";
    throw rejection("RAFT_INVALID_COMMAND", `${text}: call it in the function of the workflow`);
  }

  /** Handles a call or the end of the function. After the attempt, this means that it awaited a foreign promise, and may now wait forever. */
  #onProgress(): void {
    if (!this.#isOver || this.#job.isAborted) return this.#wake();
    this.#job.warn(
      "was suspended while it awaited a promise of other code: move that code into a step",
    );
  }

  /** Settles the next promise, and returns whether there was one. */
  #release(): boolean {
    const isRead = this.#isActive && (this.isUndoing || this.#calls.outcome === undefined);
    // A running step may await the result of another one, even after the function has ended. A result can also make parking needless.
    const next =
      isRead || this.#running.size + this.#parkings.steps.size > 0
        ? this.#calls.takeEnded()
        : undefined;
    if (next === undefined) return false;
    const { call, history } = next;
    this.#calls.turn += 1;
    if (call.kind !== "step") {
      const absentMs = this.#recorder.known.time - this.#journal.recordedAt;
      const { lagMs } = history;
      this.#lastEnd = lagMs === undefined ? undefined : { wait: call, lagMs: lagMs + absentMs };
    }
    call.settle(history.last);
    return (this.#isItsTurn = true);
  }

  /** Does all that is due. Returns the cluster time at which more is due, or `Infinity`. */
  #advance(): number {
    if (this.isUndoing) {
      this.#children.cancel();
      const mustWait = this.#journal.children.size > 0 || this.#isDistracted;
      const task = mustWait ? undefined : this.#undos.next();
      return task === undefined ? Infinity : this.#start(task);
    }
    let dueAt = this.#calls.hasFailed
      ? Infinity
      : this.#children.start(this.#calls.open.values(), this.#recorder.known.time);
    for (const call of this.#calls.open.values())
      if (call.kind === "step" && !this.#calls.isDropped(call))
        dueAt = Math.min(dueAt, this.#start(call));
    return Math.min(dueAt, this.#advanceWaits());
  }

  /** Records the new waits, and the end of at most one, or those of several children. Returns like `#advance`. */
  #advanceWaits(): number {
    const [waits, journal, { time }] = [this.#waits, this.#journal, this.#recorder.known];
    const end = firstEnd(waits, journal, this.#recorder.known);
    const dueAt = end === undefined ? Infinity : Math.max(end.dueAt, this.#heldUntil(end));
    const ended = dueAt <= time ? end : undefined;
    for (const wait of waits) {
      const { kind, name, delayMs, at, signals } = wait;
      if (kind === "child" || journal.of(wait) !== undefined || wait === ended?.wait) continue;
      this.#recorder.add({ kind, name, type: "started", delayMs, at, signals });
      this.#warnOfRivals(wait, waits);
    }
    if (ended === undefined) return dueAt;
    if (ended.wait.kind === "child") {
      for (const each of childEnds(waits, journal, this.#recorder.known)) {
        if (this.#heldUntil(each) > time) break;
        this.#recorder.add({ kind: "child", name: each.wait.name, type: "done" });
      }
      return Infinity;
    }
    const { wait, signal } = ended;
    if (signal?.kind === "signal") this.#job.span?.received(signal);
    const signals = wait.signals && signal && [signal.name];
    const { kind, name } = wait;
    this.#recorder.add({ kind, name, type: "done", value: signal?.value, signals });
    return Infinity;
  }

  /**
   * Returns the cluster time until which the end of a wait is held back. While a loop runs a step for one signal, a later event must not
   * overtake the loop's unread signals. The hold lasts `HOLD_MS`, plus the time by which the workers were late.
   */
  #heldUntil({ wait, time }: WaitEnd): number {
    const last = this.#lastEnd;
    const isBusy = this.#running.size > 0 || this.#recorder.hasEntries || this.#mustHandOver;
    if (last === undefined || !isBusy || wait.turn > last.wait.turn) return 0;
    const overtaken = this.#journal.oldest(namesOf(last.wait));
    return overtaken !== undefined && overtaken.time <= time ? time + last.lagMs + HOLD_MS : 0;
  }

  #warnOfRivals(wait: Wait, waits: readonly Wait[]): void {
    const [signal] = wait.signals === undefined ? namesOf(wait) : [];
    const isRival = (each: Wait): boolean => each.turn < wait.turn && namesOf(each)[0] === signal;
    if (signal === undefined || this.#hasWarned || !waits.some(isRival)) return;
    this.#hasWarned = true;
    const advice = "instead of a race, pass a list of names or a time limit to receive";
    this.#job.warn(
      `has an earlier receive open that can take the signal ${format(signal)}: ${advice}`,
    );
  }

  /** Starts an attempt if one is due. Returns the cluster time of a later attempt, or `Infinity`. */
  #start(task: Task): number {
    const { name } = task;
    if (this.#running.has(name) || this.#parkings.steps.has(name)) return Infinity;
    const last = this.#journal.of(task)?.last;
    if (last?.delayMs !== undefined && dueTimeOf(last) > this.#recorder.known.time)
      return dueTimeOf(last);
    if (this.#job.host.isStopping()) {
      this.#mustHandOver = true;
      return Infinity;
    }
    if (this.#announce(task)) return Infinity;
    const step = new StepAttempt(this.#job, task, this.#journal);
    this.#running.set(name, step);
    const run = () => step.run(this.#mayPostpone(task));
    const { context } = this.#calls.steps.get(name) ?? {};
    const running = context?.runInAsyncScope(() => this.#job.span?.step(task, step, run) ?? run());
    void running?.then((entry) => {
      this.#running.delete(name);
      const writes = step.tx.operations.length > 0 || step.tx.call !== undefined;
      if (entry !== undefined && entry.type !== "done") this.#onSetback(step, entry);
      const done = entry?.type === "done" && this.#undos.checked(task, step, entry);
      if (done) this.#recorder.add(done, writes && done.type === "done" ? step : undefined);
      this.#wake();
    });
    return Infinity;
  }

  /** Returns whether `retryAfter` uses no attempt. If it never did, a step that polls could keep its job from ending or being undone. */
  #mayPostpone(task: Task): boolean {
    if (this.isUndoing || (this.#calls.outcome ?? this.#calls.reason) === undefined) return true;
    if (this.#calls.outcome !== undefined || !this.#calls.steps.get(task.name)?.isCleanUp)
      return false;
    return this.#recorder.known.time < (this.#journal.of(task)?.firstAt ?? Infinity) + CLEAN_UP_MS;
  }

  /** Adds the entry that a step with an `undo` needs before it starts. Returns whether this entry was missing. */
  #announce({ kind, name, options }: Task): boolean {
    const isUndoable = kind === "step" && (options.undo ?? options.revertWrites);
    if (!isUndoable || this.#journal.undoable.includes(name)) return false;
    this.#recorder.add({ kind, name, type: "started" });
    return true;
  }

  #onSetback(step: StepAttempt, entry: NewEntry): void {
    // The abort may have caused the error, which then says nothing about the step.
    if (this.#job.isAborted || this.#job.hasChosenEnd) return;
    const skipped = this.#undos.skippedAfter(step, entry);
    if (skipped !== undefined) return this.#recorder.add(skipped);
    // A step that has timed out may have been waiting for a parked step. The job then parks, and the timeout does not count as a failure.
    const parkings = this.#parkings;
    if (parkings.ofStep !== undefined && step.hasTimedOut) return parkings.park(parkings.ofStep);
    if (this.#isMismatch && step.hasTimedOut) return parkings.park(parkings.ofMismatch);
    if (entry.type === "postponed" && entry.error !== undefined) parkings.add(step, entry);
    else if (entry.error !== undefined) this.#failure = { entry, step };
    this.#recorder.add(entry);
  }

  /** Handles entries that the members have refused. `writer` is the step whose writes they had. */
  #onRefused(result: RefusedEntries, writer: StepAttempt | undefined): void {
    const job = this.#job;
    if (writer === undefined || result.reason === JOURNAL_IS_FULL) {
      const reason = new RaftError("RAFT_ABORTED", result.reason);
      for (const step of this.#running.values()) step.abort(reason);
      if (this.#calls.reason === undefined || this.isUndoing || result.reason !== JOURNAL_IS_FULL)
        return job.deadLetter(result.reason, true);
      // `flow.fail` has chosen the undo, which has room of its own.
      return job.deadLetter(
        `a full journal has cut off the last steps after flow.fail: ${this.#calls.reason}`,
      );
    }
    const code = "mustPark" in result ? "RAFT_VERSION_MISMATCH" : "RAFT_COMMAND_FAILED";
    const error = new RaftError(code, result.reason);
    this.#onSetback(writer, writer.failWith(error));
  }

  /** Waits until a step or the function does something, a signal arrives, or a cluster time has probably come. */
  async #wait(dueAt: number): Promise<void> {
    const job = this.#job;
    const { clock } = job.host;
    const onNews = (): void => {
      this.#recorder.hasNews = true;
      this.#wake();
    };
    const [{ id, time, wallTime, at }, waits] = [this.#recorder.known, this.#waits];
    const needsClocks = wallTime === undefined && firstMoment(waits, this.#journal) < Infinity;
    const restMs = Math.min(dueAt - time, needsClocks ? CLOCKS_MS : Infinity) - (clock.now() - at);
    const timer =
      restMs === Infinity ? undefined : clock.setTimer(Math.max(MIN_TIMER_MS, restMs), onNews);
    if (this.#listening === undefined && waits.some(({ kind }) => kind !== "sleep")) {
      this.#listening = new AbortController();
      void job.host.read(id, this.#journal.length, this.#listening.signal).then(() => {
        this.#listening = undefined;
        onNews();
      });
    }
    job.limitTime(this.#running.size === 0);
    await new Promise<void>((resolve) => (this.#wake = resolve));
    job.limitTime(false);
    timer?.cancel();
  }

  /** Ends an attempt whose function does not reach a record. Throws the error of the function if a bug is the cause. */
  #onMismatch(): void {
    const { isBug, error } = this.#calls.thrown;
    if (isBug) throw error;
    this.#job.endAs(this.#parkings.ofMismatch);
  }

  /** Chooses the end of the attempt when nothing is running. Returns or throws like a handler. */
  async #end(dueAt: number): Promise<unknown> {
    const [job, outcome, failure] = [this.#job, this.#calls.outcome, this.#failure];
    if (job.isAborted || job.hasChosenEnd) return undefined;
    // After `flow.fail`, the function can still await a parked step.
    const isStuck = outcome === undefined && dueAt === Infinity && !this.#mustHandOver;
    const [parking] = isStuck ? this.#parkings.steps.values() : [this.#parkings.ofStep];
    if (parking !== undefined) return job.endAs(parking);
    const reason = failure && reasonFrom(failure.step.error);
    const { error, uncaught, isBug } = this.#calls.thrown;
    const isWaiting = this.isUndoing ? this.#journal.children.size > 0 : outcome === undefined;
    if (this.#mustHandOver || dueAt < Infinity || isWaiting) {
      const due = this.#mustHandOver ? { until: 0 } : this.#wakeUpTime(dueAt);
      const waits = this.#journal.waitsAmong(this.#awaited);
      job.endAs({ type: "suspended", seen: this.#journal.length, ...due, reason, waits });
    } else if (this.isUndoing && failure?.entry.type === "failed") {
      job.deadLetter(`the undo of the step ${format(failure.entry.name)} failed: ${reason}`);
    } else if (isBug && (!this.isUndoing || this.#journal.undoable.length > 0)) {
      throw error;
    } else if (this.isUndoing || outcome === undefined) {
      const { isIncomplete, problem } = this.#undos;
      if (isIncomplete) return this.#onMismatch();
      return problem === undefined ? job.endAs({ type: "undone" }) : job.deadLetter(problem, true);
    } else if (this.#calls.reason !== undefined) {
      job.isExpected = failure === undefined;
      if (this.#journal.recorded > 0) job.deadLetter(this.#calls.reason);
      else job.endAs({ type: "undone", cause: this.#calls.reason });
    } else if ("value" in outcome) {
      for (const { kind, name, error: why } of this.#calls.unseenFailures())
        this.#job.warn(`has returned, but its ${kind} ${format(name)} has failed: ${why?.message}`);
      return this.#calls.nextData === undefined
        ? outcome.value
        : this.#endRound(this.#calls.nextData);
    } else await this.#stopAt(uncaught, error);
    if (failure === undefined) return undefined;
    // The chosen end stays. The worker reports the error, with its stack.
    job.failedStep = { attempt: failure.step.attempt, reason };
    throw failure.step.error;
  }

  /** Chooses a restart. A signal also counts as unread if its `receive` was recorded too late for the function. */
  #endRound(data: string): void {
    const journal = this.#journal;
    const missed = [...this.#calls.receives].flatMap(
      (name) => journal.of({ kind: "receive", name })?.taken ?? [],
    );
    const unread = [...journal.unread, ...missed].toSorted((left, right) => left - right);
    this.#job.endAs({ type: "restarted", data, seen: journal.length, unread });
  }

  /** Returns when a suspended job must run again. Members prefer `at` to `until`, so `at` is the earlier of both deadlines, as a wall time. */
  #wakeUpTime(dueAt: number): Record<"until" | "at", number | undefined> {
    const { time, wallTime } = this.#recorder.known;
    const moment = firstMoment(this.#waits, this.#journal);
    const until = dueAt === Infinity ? undefined : dueAt;
    if (moment === Infinity || (wallTime === undefined && until !== undefined))
      return { until, at: undefined };
    return { until, at: Math.min(moment + 1, (wallTime ?? 0) + dueAt - time) };
  }

  /** Ends a workflow whose function has thrown the errors of these steps. It is undone, unless new attempts can still save all its work. */
  async #stopAt(uncaught: readonly StepError[], thrown: unknown): Promise<void> {
    const journal = this.#journal;
    const isOutage = (name: string): boolean =>
      this.#calls.steps.get(name)?.kind === "step" &&
      !journal.of({ kind: "step", name })?.error?.isChosen;
    // Only errors without later steps can be retried. A step that was asked for after an error may already have cleaned up.
    const names = uncaught.flatMap(({ name, asked }) =>
      asked < this.#calls.steps.size ? [] : name,
    );
    const canContinue =
      names.some(isOutage) && journal.undoable.every((name) => !this.#undos.reversalOf(name));
    const last = uncaught.at(-1);
    const why = reasonFrom(new Error(messageOf(thrown), { cause: last?.error }));
    const text = `the workflow stopped at the ${this.#calls.steps.get(last?.name ?? "")?.kind} ${format(last?.name)}: ${why}`;
    this.#job.deadLetter(text, canContinue);
    // Otherwise each step of a `Promise.all` would need a `redrive` of its own.
    const unseen = this.#calls.unseenFailures().map(({ name }) => name);
    for (const name of canContinue ? [...names, ...unseen].filter(isOutage) : [])
      this.#recorder.add({ kind: "step", name, type: "reset" });
    while (this.#recorder.hasEntries && !this.#job.isAborted) await this.#recorder.record();
  }
}
