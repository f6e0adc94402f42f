/**
 * One attempt of a workflow. The function only asks for steps and waits. One loop does the rest, always the first of these that is possible:
 *
 * 1. Record new entries.
 * 2. Release the earliest recorded result that the function has asked for, and let all promises run.
 * 3. Start steps and end waits, or run the next undo.
 * 4. Wait for a running step. If none is running, end the attempt.
 *
 * So the function sees only recorded results, in the same order in all attempts. If the attempt ends first, its promises never settle.
 */

import { RaftError, rejection } from "../../../raft/errors.ts";
import { format, throwIfInvalid } from "../../../raft/util/check-options.ts";
import { stepNameRule } from "../../protocol/job-operations.ts";
import { bytesOfEntry, JOURNAL_IS_FULL } from "../../protocol/journals.ts";
import type { JournalEntry, JournalMark, NewEntry } from "../../protocol/journals.ts";
import { loopOf } from "../event-loop.ts";
import { JobAttempt, outcomeOf, reasonFrom } from "./attempt.ts";
import type { KvJob, Outcome } from "./attempt.ts";
import { dueTimeOf, isEnd, Journal, keyOf, valueOf } from "./journal.ts";
import type { History, Label } from "./journal.ts";
import { errorFrom, StepAttempt } from "./step.ts";
import type { StepOptions, Task } from "./step.ts";
import { survivable } from "./survivable.ts";
import { atLimit } from "../../../raft/util/bounds.ts";

type Request =
  | ({ readonly kind: "step" } & Pick<Task, "run" | "options">)
  | { readonly kind: "sleep" | "receive"; readonly delayMs: number | undefined };

/** A call of the function whose promise has not settled. */
type Call = Request & Label & { readonly settle: (end: NewEntry) => void };

/** Minimum time in milliseconds until a running attempt asks for the cluster time, which can stand still. */
const MIN_TIMER_MS = 25;

export class WorkflowRun {
  readonly #journal = new Journal();
  readonly #job: JobAttempt;
  /** The id of the journal, the cluster time up to which it was read, and the time of the local clock at that moment. */
  #known = { id: 0, time: 0, at: 0 };
  /** Number of calls with each name. */
  readonly #counts = new Map<string, number>();
  /** The options of all steps that the function has asked for, by name. */
  readonly #steps = new Map<string, StepOptions>();
  /** The calls without a recorded end, in the order in which they were made. */
  readonly #open = new Map<string, Call>();
  /** The calls with a recorded end, in the order of the journal. */
  readonly #ended: { readonly call: Call; readonly history: History }[] = [];
  readonly #running = new Map<string, StepAttempt>();
  /** The entries to record. `writer` is the step whose writes belong to the entry. */
  readonly #unsent: { readonly entry: NewEntry; readonly writer?: StepAttempt | undefined }[] = [];
  /** The name of the step for each last error that the function has got. */
  readonly #errors = new Map<unknown, string>();
  /** The last attempt of a step or an undo that has failed. */
  #failure: { readonly entry: NewEntry; readonly step: StepAttempt } | undefined;
  /** The outcome of the function. `reason` is that of `flow.fail`. */
  #outcome: Outcome | { readonly reason: string } | undefined;
  /** Whether the function is reacting to its start or to a result. */
  #isItsTurn = false;
  #isOver = false;
  /** Whether a signal may have arrived, or a time may have passed. */
  #hasNews = false;
  /** Ends the query that waits for a signal. */
  #listening: AbortController | undefined;
  #wake: () => void = () => undefined;

  constructor(job: KvJob) {
    if (!(job instanceof JobAttempt))
      throw new TypeError("a workflow needs the job of KvQueue.work");
    this.#job = job;
  }

  get isUndoing(): boolean {
    return this.#job.job.isUndoing;
  }

  /** Returns the promise of a step or a wait. */
  ask(given: string, request: Request): Promise<unknown> {
    throwIfInvalid(stepNameRule(`the name of a ${request.kind}`, given));
    this.#checkCaller();
    const first = keyOf({ kind: request.kind, name: given });
    const count = (this.#counts.get(first) ?? 0) + 1;
    this.#counts.set(first, count);
    const name = count === 1 ? given : `${given}#${count}`;
    if (request.kind === "step") this.#steps.set(name, request.options);
    const promise = new Promise((resolve, reject) => {
      const settle = (end: NewEntry): void => {
        if (end.error === undefined) return resolve(valueOf(end));
        const error = errorFrom(end.error);
        if (end.type === "failed") this.#errors.set(error, name);
        // The function may await the promise later. Until then, the rejection must not end the process.
        promise.catch(() => undefined);
        reject(survivable(error));
      };
      this.#place({ name, settle, ...request });
    });
    this.#onProgress();
    return promise;
  }

  fail(given: string): never {
    this.#checkCaller();
    const reason = reasonFrom(given);
    this.#outcome ??= { reason };
    this.#wake();
    throw new RaftError("RAFT_JOB_FAILED", reason);
  }

  /** Makes the job a dead letter and returns false, if it has started a step with an `undo` that the function has not asked for. */
  #expectSteps(): boolean {
    const missing = this.#journal.undoable.find(
      (name) => !this.#steps.has(name) && !this.#isUndone(name),
    );
    if (missing === undefined) return true;
    const problem = `the job has started the step ${format(missing)}, which the workflow does not have`;
    // No step starts while the job is undone, so the function cannot get past a step that was added.
    const [added] = this.isUndoing ? this.#open.values() : [];
    const other = added === undefined ? "" : `, or remove ${format(added.name)} before it`;
    this.#job.deadLetter(`${problem}: add the step again${other}, then redrive the job`, true);
    return false;
  }

  /** Runs the attempt. Settles like a handler. */
  async execute(main: () => unknown): Promise<unknown> {
    const job = this.#job;
    job.runSteps((reason) => {
      for (const step of this.#running.values()) step.abort(reason);
      this.#wake();
    });
    try {
      if (job.job.journal !== undefined) await this.#read(job.job.journal);
      if (job.isAborted) return undefined;
      this.#isItsTurn = true;
      void outcomeOf(main).then((outcome) => {
        this.#outcome ??= outcome;
        this.#onProgress();
      });
      return await this.#loop();
    } finally {
      this.#isOver = true;
      this.#listening?.abort();
    }
  }

  async #loop(): Promise<unknown> {
    const job = this.#job;
    const { clock } = job.host;
    for (;;) {
      await (loopOf(clock).admit(undefined) ?? new Promise<void>((done) => clock.defer(done)));
      this.#isItsTurn = false;
      if (this.#unsent.length === 0 && !this.#hasNews) {
        if (this.#release()) continue;
        const dueAt = this.#isActive ? this.#advance() : Infinity;
        if (this.#unsent.length === 0) {
          if (this.#running.size === 0 && !this.#isDistracted) return this.#end(dueAt);
          await this.#wait(dueAt);
        }
      }
      if (this.#unsent.length === 0 && !this.#hasNews) continue;
      await this.#record();
      this.#release();
    }
  }

  /** Whether results are released and steps start. */
  get #isActive(): boolean {
    if (this.#job.isAborted || this.#job.hasChosenEnd) return false;
    return this.isUndoing ? this.#failure?.entry.type !== "failed" : this.#outcome === undefined;
  }

  /** Whether the function waits for a promise that does not come from `flow`. */
  get #isDistracted(): boolean {
    return this.#isActive && this.#outcome === undefined && this.#open.size === 0;
  }

  /** Recognizes the calls of a step by their moment, because `AsyncLocalStorage` would slow down all promises of the process. */
  #checkCaller(): void {
    if (this.#isOver && this.#outcome !== undefined)
      throw rejection("RAFT_INVALID_COMMAND", "the workflow has ended, so `flow` cannot be used");
    if (this.#isItsTurn || this.#running.size === 0) return;
    const text = "`flow` cannot be used inside a step, or after awaiting a promise of other code";
    throw rejection("RAFT_INVALID_COMMAND", `${text}: call it in the function of the workflow`);
  }

  /** Handles a call or the end of the function. After the attempt, only other code can have resumed it, and the job may now wait forever. */
  #onProgress(): void {
    if (!this.#isOver || this.#job.isAborted) return this.#wake();
    const text = `the workflow ${format(this.#job.id)} was suspended while it awaited a promise of other code`;
    this.#job.host.logger?.warn(`${text}: move that code into a step`);
  }

  #place(call: Call): void {
    const history = this.#journal.of(call);
    if (history === undefined || !isEnd(history.last.type))
      return void this.#open.set(keyOf(call), call);
    this.#open.delete(keyOf(call));
    const before = this.#ended.findLastIndex((each) => each.history.position < history.position);
    this.#ended.splice(before + 1, 0, { call, history });
  }

  /** Settles the next promise, and returns whether there was one. */
  #release(): boolean {
    // A running step may await the result of another one, even after the function has ended.
    const next = this.#isActive || this.#running.size > 0 ? this.#ended.shift() : undefined;
    next?.call.settle(next.history.last);
    return (this.#isItsTurn = next !== undefined);
  }

  /** Does all that is due. Returns the cluster time at which more is due, or `Infinity`. */
  #advance(): number {
    if (this.isUndoing) return this.#isDistracted ? Infinity : this.#undoNext();
    let dueAt = Infinity;
    const ends: { entry: NewEntry; time: number; position: number }[] = [];
    const taken = new Map<unknown, number>();
    for (const call of this.#open.values()) {
      const { kind, name } = call;
      const history = this.#journal.of(call);
      if (call.kind === "step") dueAt = Math.min(dueAt, this.#start(call, true));
      else if (history === undefined)
        this.#unsent.push({ entry: { kind, name, type: "started", delayMs: call.delayMs } });
      else {
        const { last, position } = history;
        const limit = last.time + (last.delayMs ?? Infinity);
        const unread = kind === "receive" ? this.#journal.unread(call) : [];
        const signal = unread[taken.get(unread) ?? 0];
        if (signal !== undefined && signal.time <= limit) {
          taken.set(unread, (taken.get(unread) ?? 0) + 1);
          ends.push({ entry: { kind, name, type: "done", value: signal.value }, ...signal });
        } else if (dueTimeOf(last) <= this.#known.time)
          ends.push({ entry: { kind, name, type: "done" }, time: limit, position });
        else dueAt = Math.min(dueAt, dueTimeOf(last));
      }
    }
    // A race has the same winner, however late a worker looks at it.
    ends.sort((left, right) => left.time - right.time || left.position - right.position);
    for (const { entry } of ends) this.#unsent.push({ entry });
    return dueAt;
  }

  /** Starts the undo of the last step that needs one. Returns like `#start`. */
  #undoNext(): number {
    const { undoable } = this.#journal;
    for (let name = undoable.at(-1); name !== undefined; undoable.pop(), name = undoable.at(-1)) {
      if (this.#isUndone(name)) continue;
      const options = this.#steps.get(name);
      if (options === undefined) break;
      const { undo } = options;
      if (undo === undefined) continue;
      const end = this.#journal.of({ kind: "step", name })?.last;
      const run: Task["run"] = (context) => undo(context, end && valueOf(end));
      return this.#start({ kind: "undo", name, run, options }, end?.type === "done");
    }
    return Infinity;
  }

  #isUndone(name: string): boolean {
    return this.#journal.of({ kind: "undo", name })?.last.type === "done";
  }

  /** Starts an attempt if one is due. Returns the cluster time of a later attempt, or `Infinity`. */
  #start(task: Task, mayWrite: boolean): number {
    const { kind, name } = task;
    if (this.#running.has(name)) return Infinity;
    const last = this.#journal.of(task)?.last;
    if (last?.delayMs !== undefined && dueTimeOf(last) > this.#known.time) return dueTimeOf(last);
    if (kind === "step" && task.options.undo && !this.#journal.undoable.includes(name)) {
      this.#unsent.push({ entry: { kind, name, type: "started" } });
      return Infinity;
    }
    const step = new StepAttempt(this.#job, task, this.#journal.attemptOf(task));
    this.#running.set(name, step);
    void step.run().then((entry) => {
      this.#running.delete(name);
      const writes = mayWrite && (step.tx.operations.length > 0 || step.tx.call !== undefined);
      if (entry.type === "done") this.#unsent.push({ entry, writer: writes ? step : undefined });
      else this.#onSetback(step, entry);
      this.#wake();
    });
    return Infinity;
  }

  #onSetback(step: StepAttempt, entry: NewEntry): void {
    // The abort may have caused the error, which then says nothing about the step.
    if (this.#job.isAborted || this.#job.hasChosenEnd) return;
    if (entry.error !== undefined) this.#failure = { entry, step };
    this.#unsent.push({ entry });
  }

  /** Waits until a step or the function does something, a signal arrives, or a cluster time has probably come. */
  async #wait(dueAt: number): Promise<void> {
    const job = this.#job;
    const { clock } = job.host;
    const onNews = (): void => {
      this.#hasNews = true;
      this.#wake();
    };
    const { id, time, at } = this.#known;
    const restMs = Math.max(MIN_TIMER_MS, dueAt - time - (clock.now() - at));
    const timer = dueAt === Infinity ? undefined : clock.setTimer(restMs, onNews);
    const mayListen = this.#listening === undefined && this.#isActive && !this.isUndoing;
    if (mayListen && [...this.#open.values()].some(({ kind }) => kind === "receive")) {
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

  /** Records the next entries, and learns the cluster time and the new signals. An entry with writes goes alone, because they can be refused. */
  async #record(): Promise<void> {
    const [job, journal] = [this.#job, this.#journal];
    const writer = this.#unsent[0]?.writer;
    let bytes = 0;
    const excess = this.#unsent.findIndex((each, at) => {
      bytes += bytesOfEntry(each.entry);
      if (at === 0) return false;
      if (atLimit("recordedEntries", at === job.host.bounds.recordedEntries)) return true;
      if (atLimit("recordedBytes", bytes > job.host.bounds.recordedBytes)) return true;
      return (writer ?? each.writer) !== undefined;
    });
    const entries = this.#unsent
      .splice(0, excess < 0 ? Infinity : excess)
      .map(({ entry }) => entry);
    this.#hasNews = false;
    const result = await job.record(journal.recorded, entries, writer?.tx);
    if (result.status === "refused") {
      if (writer === undefined || result.reason === JOURNAL_IS_FULL) {
        const reason = new RaftError("RAFT_ABORTED", result.reason);
        for (const step of this.#running.values()) step.abort(reason);
        return job.deadLetter(result.reason, true);
      }
      const error = new RaftError("RAFT_COMMAND_FAILED", result.reason);
      return this.#onSetback(writer, writer.failWith(error));
    }
    if (result.mark === undefined) return;
    const [, length, time] = result.mark;
    // Otherwise signals have come in between.
    if (length === journal.length + entries.length)
      for (const entry of entries) this.#add({ time, ...entry });
    await this.#read(result.mark);
  }

  /** Reads the journal up to a mark, unless the attempt is aborted. */
  async #read([id, length, time]: JournalMark): Promise<void> {
    const [job, journal] = [this.#job, this.#journal];
    this.#known = { id, time, at: job.host.clock.now() };
    while (journal.length < length && !job.isAborted)
      for (const entry of await job.host.read(id, journal.length, job.signal)) this.#add(entry);
  }

  #add(entry: JournalEntry): void {
    this.#journal.add(entry);
    const call = entry.kind === "signal" ? undefined : this.#open.get(keyOf(entry));
    if (call !== undefined) this.#place(call);
  }

  /** Chooses the end of the attempt when nothing is running. Returns or throws like a handler. */
  #end(dueAt: number): unknown {
    const [job, outcome, failure] = [this.#job, this.#outcome, this.#failure];
    if (job.isAborted || job.hasChosenEnd) return undefined;
    const reason = failure && reasonFrom(failure.step.error);
    const isBug = outcome !== undefined && "error" in outcome && !this.#errors.has(outcome.error);
    if (this.isUndoing ? dueAt < Infinity : outcome === undefined) {
      const until = dueAt === Infinity ? undefined : dueAt;
      job.endAs({ type: "suspended", seen: this.#journal.length, until, reason });
    } else if (this.isUndoing && failure?.entry.type === "failed") {
      job.deadLetter(`the undo of the step ${format(failure.entry.name)} failed: ${reason}`);
    } else if (isBug && (!this.isUndoing || this.#journal.undoable.length > 0)) {
      throw outcome.error;
    } else if (this.isUndoing || outcome === undefined) {
      return this.#expectSteps() ? job.endAs({ type: "undone" }) : undefined;
    } else if ("value" in outcome) {
      return this.#expectSteps() ? outcome.value : undefined;
    } else if ("reason" in outcome) {
      job.isExpected = true;
      if (this.#journal.recorded > 0) return job.deadLetter(outcome.reason);
      return job.endAs({ type: "undone", cause: outcome.reason });
    } else {
      const name = this.#errors.get(outcome.error);
      const why = name === failure?.entry.name ? reason : reasonFrom(outcome.error);
      job.deadLetter(`the workflow stopped at the step ${format(name)}: ${why}`);
    }
    if (failure === undefined) return undefined;
    // The chosen end stays. The worker reports the error, with its stack.
    job.failedStep = { attempt: failure.step.attempt, reason };
    throw failure.step.error;
  }
}
