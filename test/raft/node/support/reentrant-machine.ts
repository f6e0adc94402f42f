/**
 * A state machine and completion handlers that call their node from inside their own methods. They record every call,
 * every outcome and every violated guarantee.
 */

import { strict as assert } from "node:assert";
import type { RaftError } from "../../../../src/raft/errors.ts";
import type { RaftNode } from "../../../../src/raft/node/node.ts";
import type {
  AppliedCommand,
  StateMachine,
} from "../../../../src/raft/interfaces/state-machine.ts";
import { ManualClock } from "../../../support/manual-clock.ts";

export type Kind = "command" | "read" | "local";
/** A call that a callback makes immediately. */
export type Reply = "nothing" | Kind | "wait" | "stop";

export interface Question {
  readonly kind: Kind;
  /**
   * Calls made by the completion handler on success, by the completion handler on failure, and by the state machine
   * while it processes this question.
   */
  readonly onDone: Reply;
  readonly onFailed: Reply;
  readonly within: Reply;
}

/**
 * Duration of an `apply`: "none" returns the results directly, 0 returns a promise that resolves at once, others are in
 * milliseconds.
 */
export type ApplyMs = "none" | number;

interface Asked extends Question {
  /** Highest index that was known to be applied when this question was asked. */
  readonly known: number;
  readonly outcomes: ("done" | RaftError["outcome"])[];
}

const QUIET = { onDone: "nothing", onFailed: "nothing", within: "nothing" } as const;

/** A clock that delays the callbacks of `soon` by a number of rounds. With 0 rounds they run together with promises. */
export class SlowClock extends ManualClock {
  readonly #rounds: number;

  constructor(rounds: number) {
    super();
    this.#rounds = rounds;
  }

  override soon(callback: () => void): void {
    const later = (rounds: number): void => {
      if (rounds === 0) callback();
      else this.defer(() => later(rounds - 1));
    };
    if (this.#rounds === 0) super.soon(callback);
    else later(this.#rounds);
  }
}

export class ReentrantMachine implements StateMachine<number, number, number> {
  readonly asked: Asked[] = [];
  readonly waits: { readonly index: number; isSettled: boolean }[] = [];
  readonly problems: string[] = [];
  isStopRequested = false;
  readonly #clock: ManualClock;
  readonly #applyMs: readonly ApplyMs[];
  /** Log index of each applied command, by token. */
  readonly #applied = new Map<number, number>();
  #node: RaftNode<number, number, number> | undefined;
  #applies = 0;
  #lastApplied = 0;
  #known = 0;
  #isApplying = false;
  #isStopped = false;

  constructor(clock: ManualClock, applyMs: readonly ApplyMs[]) {
    this.#clock = clock;
    this.#applyMs = applyMs;
  }

  get node(): RaftNode<number, number, number> {
    assert(this.#node !== undefined, "the node is set before the first call");
    return this.#node;
  }

  set node(node: RaftNode<number, number, number>) {
    this.#node = node;
  }

  ask(question: Question): void {
    const token = this.asked.push({ ...question, known: this.#known, outcomes: [] }) - 1;
    const handler = {
      completed: (at: number, index: number, value: number) => this.#onDone(at, index, value),
      failed: (at: number, error: RaftError) => this.#onFailed(at, error),
    };
    if (question.kind === "command") this.node.submit(Buffer.from([token]), handler, token);
    else {
      const consistency = question.kind === "read" ? "linearizable" : "local";
      this.node.submitRead(token, handler, token, consistency);
    }
  }

  stop(): Promise<void> {
    this.isStopRequested = true;
    const stopped = this.node.stop().then(() => void (this.#isStopped = true));
    this.#check(this.node.status().leader === undefined, "a stopped node knows a leader");
    return stopped;
  }

  /** Calls that have no outcome yet, although the node has nothing left to do. */
  get overdue(): readonly string[] {
    const asked = this.asked.filter(({ outcomes }) => outcomes.length === 0);
    const waits = this.waits.filter((wait) => !wait.isSettled && wait.index <= this.#lastApplied);
    return [...asked.map(({ kind }) => kind), ...waits.map(({ index }) => `wait for ${index}`)];
  }

  /** Checks that each call had exactly one outcome. Call it after the node has stopped. */
  checkOutcomes(): void {
    for (const [token, { kind, outcomes }] of this.asked.entries()) {
      this.#check(outcomes.length === 1, `${kind} ${token} was answered ${outcomes.join()}`);
      const isRejected = kind === "command" && outcomes[0] === "rejected";
      this.#check(!isRejected || !this.#applied.has(token), `${token} was rejected but applied`);
    }
    for (const { isSettled } of this.waits)
      this.#check(isSettled, "a waitForApplied never settled");
  }

  apply(commands: readonly AppliedCommand[]): readonly number[] | Promise<readonly number[]> {
    this.#check(!this.#isApplying, "apply is called during another apply");
    this.#check(!this.#isStopped, "apply is called after the stop");
    this.#isApplying = true;
    const ms = this.#applyMs[this.#applies % this.#applyMs.length] ?? "none";
    this.#applies += 1;
    if (ms === "none") return this.#take(commands);
    if (ms === 0) return Promise.resolve().then(() => this.#take(commands));
    return new Promise((resolve) => this.#clock.setTimer(ms, () => resolve(this.#take(commands))));
  }

  query(token: number): number | Promise<number> {
    this.#check(!this.#isApplying, "query is called during an apply");
    this.#check(!this.#isStopped, "query is called after the stop");
    const answer = this.#lastApplied;
    this.#reply(this.asked[token]?.within);
    return token % 4 === 0 ? Promise.resolve(answer) : answer;
  }

  async *snapshot(): AsyncGenerator<Uint8Array> {
    this.#check(!this.#isApplying, "snapshot is called during an apply");
    yield Buffer.from(`${this.#lastApplied}`);
    await new Promise<void>((resolve) => this.#clock.setTimer(3, resolve));
    yield Buffer.from("and more");
  }

  restore(): Promise<void> {
    return Promise.reject(new Error("this test never restarts the node"));
  }

  #take(commands: readonly AppliedCommand[]): readonly number[] {
    const tokens = commands.map(({ index, payload: [token = 0] }) => {
      this.#check(index > this.#lastApplied, `${index} is applied after ${this.#lastApplied}`);
      this.#lastApplied = index;
      this.#applied.set(token, index);
      this.#reply(this.asked[token]?.within);
      return token;
    });
    this.#isApplying = false;
    return tokens;
  }

  #onDone(token: number, index: number, value: number): void {
    const { kind, known, onDone } = this.#heard(token, "done");
    this.#check(!this.#isStopped, `a ${kind} is done after the stop`);
    if (kind === "command") {
      const isRight = this.#applied.get(token) === index && value === token;
      this.#check(isRight, `${token} was not applied at ${index}`);
      this.#known = Math.max(this.#known, index);
    } else {
      this.#check(value <= index, `a ${kind} saw index ${value} but reported ${index}`);
      this.#check(
        kind === "local" || index >= known,
        `a read returned index ${index} although ${known} was known to be applied`,
      );
      this.#known = Math.max(this.#known, value);
    }
    this.#reply(onDone);
  }

  #onFailed(token: number, error: RaftError): void {
    const { kind, onFailed } = this.#heard(token, error.outcome);
    this.#check(this.isStopRequested, `a ${kind} failed without a stop: ${error.message}`);
    this.#reply(onFailed);
  }

  #heard(token: number, outcome: "done" | RaftError["outcome"]): Asked {
    const asked = this.asked[token];
    assert(asked !== undefined, "each outcome belongs to a call");
    asked.outcomes.push(outcome);
    return asked;
  }

  #reply(reply: Reply = "nothing"): void {
    if (reply === "nothing") return;
    if (reply === "stop") return void this.stop();
    if (reply !== "wait") return this.ask({ kind: reply, ...QUIET });
    const wait = { index: this.#lastApplied + 1, isSettled: false };
    this.waits.push(wait);
    const settled = (): void => void (wait.isSettled = true);
    this.node.waitForApplied(wait.index).then(settled, settled);
  }

  #check(isSo: boolean, problem: string): void {
    if (!isSo) this.problems.push(problem);
  }
}
