/** Makes the writes and reads of the clients, and compares their outcomes and their order with the model. */

import { isRaftError } from "../../../../src/raft/errors.ts";
import { isRefusal } from "../../../../src/raft/util/refusal.ts";
import { jsonCommand, MARK } from "../../../../src/replicate/definition/commands.ts";
import { hasMark } from "../../../../src/replicate/definition/entries.ts";
import { idOf } from "../../schedule/schedule.ts";
import { describeValue, differenceOf, isObject } from "../../util/values.ts";
import { describeRefusal, FAILED, type Note } from "../program-model.ts";
import type { Replica } from "../replicas.ts";
import type { SeenRun } from "../runs.ts";
import type { Send } from "../workload.ts";
import type { Context } from "./context.ts";
import { remoteAnswer, type Answer, type Position, type Reads } from "./reads.ts";

type Limit = { readonly signal: AbortSignal | undefined; readonly timeoutMs: number };

/** The newest position that any caller had seen when a write began. */
interface Before extends Position {
  readonly number: number;
}

export class Calls {
  readonly #context: Context;
  readonly #reads: Reads;
  /** The number of commands up to the last acknowledged one of each process. */
  readonly #own = new WeakMap<Replica, number>();
  readonly #rejected = new Set<number>();
  /** The name of a member with the id of each call that it has applied. */
  readonly #runs = new Set<string>();
  /** The highest position of a command whose caller has its outcome. */
  #answered = 0;

  constructor(context: Context, reads: Reads) {
    this.#context = context;
    this.#reads = reads;
  }

  onApply(slot: number, { notes }: SeenRun<Note>): void {
    for (const { call } of notes) this.#runs.add(`${idOf(slot)} ${call?.id}`);
  }

  onCommitted({ payload, notes }: SeenRun<Note>): void {
    if (hasMark(payload, MARK.upgrade)) return this.#context.model.onSwitch(notes[0]);
    for (const note of notes as Required<Note>[]) {
      this.#context.model.onCommand(note);
      if (this.#rejected.has(note.call.id))
        this.#context.report(
          "correct-results",
          `call ${note.call.id} was rejected, but is committed`,
        );
    }
  }

  readonly send: Send = async (node, { id, kind, deadlineMs: timeoutMs }, signal) => {
    const replica = this.#context.replicas.of(node);
    if (replica === undefined) return { outcome: "rejected", error: "RAFT_STOPPED" };
    const isRemote = this.#context.program.features.has("remote") && id % 3 === 0;
    const [who, options] = [`call ${id} on ${node.id}`, { signal, timeoutMs }];
    if (kind === "write") return this.#write(who, replica, id, isRemote, options);
    const own = { count: isRemote ? 0 : (this.#own.get(replica) ?? 0), version: 1 };
    const least = kind === "local" ? own : { ...this.#reads.newest };
    const unsafeBareState = id % 5 === 0;
    const bare = (state: object, { version }: Position) =>
      this.#reads.select(who, state, version, id);
    const select = unsafeBareState ? bare : this.#reads.selector(replica, id);
    const asked = { ...options, consistency: kind };
    const answer = isRemote
      ? replica.client.read(id, asked).then((each) => remoteAnswer(each.answer))
      : (replica.calls.read(select, { ...asked, unsafeBareState }) as Promise<Answer>);
    const got = await answer.catch((error: unknown) => this.#context.onError(who, replica, error));
    this.#reads.checkAnswer(who, got, least);
    spoil(got.part);
    if (kind !== "local") this.#context.ghost.onChecked("linearizable");
    return { outcome: "ok", answer: `has ${got.count} commands` };
  };

  async #write(who: string, replica: Replica, id: number, isRemote: boolean, options: Limit) {
    const { name, input } = this.#context.program.callOf(id);
    const before = { ...this.#reads.newest, number: this.#answered };
    const own = replica.machine.header.version || 1;
    const { clock } = replica.member.calls.settings;
    const deadline = clock.now() + options.timeoutMs;
    const isLate = (): boolean => options.signal?.aborted === true || clock.now() + 1 >= deadline;
    const call = isRemote
      ? replica.member.propose(jsonCommand(name, input), options)
      : replica.calls.propose(name, input, options);
    spoil(input.value);
    // A member keeps the results for which their batch had no room, but it can get a command in a snapshot instead.
    const mayLackResult = (): boolean => !this.#runs.has(`${idOf(replica.slot)} ${id}`) || isLate();
    const outcome = await call.then(describeValue, (error: unknown) => {
      if (isRefusal(error)) return describeRefusal(error);
      if (isRaftError(error, "RAFT_APPLY_FAILED")) {
        if (error.outcome === "rejected") return FAILED;
        if (/large result/.test(error.message) && mayLackResult()) return undefined;
      }
      if (isRaftError(error) && error.outcome === "rejected") {
        if (this.#context.model.applied.has(id))
          this.#context.report("correct-results", `${who} is applied, but rejected`);
        this.#rejected.add(id);
        this.#context.ghost.onChecked("honest");
      }
      const versions = [before.version, own, this.#context.model.version, replica.machine.version];
      const mayLack = versions.some((each) => !this.#context.program.namesIn(each).includes(name));
      const isRight =
        (isRaftError(error, "RAFT_INVALID_COMMAND") && input.isInvalid) ||
        (isRaftError(error, "RAFT_VERSION_MISMATCH") && mayLack);
      if (isRight && (isRemote || error.outcome === "rejected")) throw error;
      return this.#context.onError(who, replica, error);
    });
    const count = this.#checkOutcome(who, id, outcome, before);
    if (!isRemote) this.#own.set(replica, Math.max(this.#own.get(replica) ?? 0, count));
    return outcome === FAILED
      ? ({ outcome: "rejected", error: "RAFT_APPLY_FAILED" } as const)
      : ({ outcome: "ok", answer: `leaves ${count} commands` } as const);
  }

  /**
   * Compares what a caller has heard with the model, and checks its place in the order. A refusal and a failure have seen a state, too, so no
   * later call may miss it. Returns the number of commands in that state.
   */
  #checkOutcome(who: string, id: number, heard: string | undefined, before: Before): number {
    const {
      number = 0,
      count = 0,
      outcome = "no effect",
    } = this.#context.model.applied.get(id) ?? {};
    if (heard !== undefined && heard !== outcome)
      this.#context.report("correct-results", `${who} ends with ${differenceOf(heard, outcome)}`);
    const hasEffect = outcome !== FAILED && !outcome.startsWith("refuses with");
    if (number <= before.number || count - Number(hasEffect) < before.count)
      this.#context.report(
        "linearizable-history",
        `${who} is at position ${number} and leaves ${count} commands, but began after position ${before.number} and ${before.count} commands`,
      );
    this.#answered = Math.max(this.#answered, number);
    this.#reads.onSeen(count);
    return count;
  }
}

/** Changes a value that belongs to the caller, which must have no effect on the cluster. */
function spoil(value: unknown): void {
  if (value instanceof Uint8Array) value.fill(0);
  else if (isObject(value)) {
    for (const part of value instanceof Map || value instanceof Set
      ? value.values()
      : Object.values(value))
      spoil(part);
    Reflect.set(value, "spoiled", true);
  }
}
