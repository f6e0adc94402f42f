/** Runs the user's workload: one call for each planned operation of the schedule, each with its own random numbers. */

import { addressOf, type ClientPlan } from "../../simulator/schedule/schedule.ts";
import { readRules, type NodeReadOptions } from "../../../src/raft/node/call.ts";
import type { Answered, Applied } from "../../../src/raft/interfaces/results.ts";
import { DECODE_RESULT, type StateMachine } from "../../../src/raft/interfaces/state-machine.ts";
import { isRaftError, messageOf, RaftError } from "../../../src/raft/errors.ts";
import type { FinalCall, Workload, WorkloadWorld } from "../../simulator/cluster/application.ts";
import { SimClientLink } from "../../simulator/network/client-link.ts";
import { Oscillator, SimClock } from "../../simulator/engine/clock.ts";
import { Rng } from "../../simulator/util/random.ts";
import type { Actor } from "../../simulator/engine/scheduler.ts";
import { newOperation } from "../../simulator/engine/trace.ts";
import { isCausedByFaults, CustomClient, type Done } from "../client.ts";
import { kept, NamedCall, requestText, valueText } from "../operation.ts";
import type { CustomOperation, Request } from "../operation.ts";
import type { SimulatedClient } from "../options.ts";
import type { Exchange } from "./connection.ts";
import { PlannedCalls, sleep } from "../planned-calls.ts";
import { throwIfInvalid } from "../../../src/raft/util/check-options.ts";

type Decode = (value: never) => unknown;

/** The calls of a client, for any state machine. `decode` converts the result of a `NamedCall`. */
export interface Calls extends Pick<SimulatedClient<StateMachine>, "read"> {
  readonly propose: (command: Uint8Array | NamedCall, decode?: Decode) => Promise<Applied<unknown>>;
}

type Context = SimulatedClient<StateMachine, unknown> & Calls;

export interface CustomWorkloadParts {
  readonly world: WorkloadWorld<CustomOperation>;
  readonly workload: (client: Context) => unknown;
  readonly model: unknown;
  readonly exchange: Exchange;
  /** Whether a leader can write without a call. */
  readonly leaderWrites: boolean;
  /** Returns calls that end when the leader has no more commands of its own. */
  readonly untilRest: () => readonly FinalCall[];
  /** The workload threw an error. */
  readonly onThrow: (error: unknown, client: number) => void;
  /** A call of the workload exceeded `MAX_ACTIONS`. */
  readonly onEndless: (text: string) => void;
}

interface Client {
  readonly number: number;
  readonly calls: Pick<CustomClient, "call">;
  readonly clock: SimClock;
}

/** One call of the workload. */
interface WorkloadCall {
  readonly client: Omit<Client, "clock">;
  readonly deadlineMs: number;
  /** Number of uses of `propose`, `read` and `sleep`. */
  actions: number;
}

/**
 * Maximum number of uses of `propose`, `read` and `sleep` per call. A call that exceeds it is considered an endless
 * loop, which would prevent the run from ending.
 */
const MAX_ACTIONS = 500;
const ENDLESS = `has proposed, read or slept ${MAX_ACTIONS} times and continues: each call must end, because the simulator makes the next one`;

export class CustomWorkload implements Workload<CustomOperation> {
  readonly history: CustomOperation[] = [];
  readonly isNeverSilent: boolean;
  readonly endsInAgreement: boolean;
  /** `LeaderCommands` limits the wait for `whileLeading` by the number of its commands. */
  readonly finishMs = 3_600_000;
  readonly #parts: CustomWorkloadParts;
  readonly #calls: PlannedCalls<Client>;
  /** Errors of `propose` and `read` that the workload may throw. */
  readonly #excused = new WeakSet<RaftError>();
  /** Number of clients so far. */
  #clients = 0;

  constructor(parts: CustomWorkloadParts) {
    this.#parts = parts;
    this.isNeverSilent = this.endsInAgreement = parts.leaderWrites;
    const { schedule, scheduler } = parts.world;
    this.#calls = new PlannedCalls<Client>({
      schedule,
      scheduler,
      connect: (plan) => this.#connect(plan),
      run: (client, id, deadlineMs) => parts.workload(this.#contextOf(client, id, deadlineMs)),
      isExcused: (error) => this.#excused.has(error),
      onThrow: parts.onThrow,
    });
  }

  start(): void {
    this.#calls.start();
  }

  burst(slot: number, count: number): void {
    this.#calls.burst(slot, count);
  }

  callByAll(deadlineMs: number): readonly FinalCall[] {
    return this.#calls.callByAll(deadlineMs);
  }

  finish(): readonly FinalCall[] {
    return this.#parts.untilRest();
  }

  /** Returns the calls of a script. They are recorded and checked like those of the workload. */
  callsOf(number: number, calls: Client["calls"]): Calls {
    const call = { client: { number, calls }, deadlineMs: Infinity, actions: 0 };
    return {
      propose: (command, decode) => this.#propose(call, command, decode),
      read: (query, options) => this.#read(call, query, options),
    };
  }

  #connect(plan: ClientPlan): Client {
    const { world, exchange } = this.#parts;
    const { scheduler, network } = world;
    const { seed, nodes } = world.schedule;
    const number = this.#clients++;
    const actor: Actor = { slot: nodes + number, isAlive: true, gateUs: 0 };
    const rng = new Rng(seed, `client ${number}`);
    const addresses = Array.from({ length: nodes }, (_, slot) => addressOf(slot));
    const resolve = (address: string): number | undefined => {
      // These clients do not learn the members, so their endpoints are always up to date.
      const slot = plan.stuckTo ?? network.network.addresses.hostAt(address);
      return slot >= 0 && slot < nodes ? slot : undefined;
    };
    const clock = new SimClock(scheduler, new Oscillator(scheduler, 0, 0), actor, rng);
    const calls = new CustomClient({
      link: new SimClientLink({ clients: network, actor, seed, resolve }),
      clock,
      exchange,
      rng,
      plan,
      addresses,
    });
    return { number, calls, clock };
  }

  #contextOf(client: Client, id: number, deadlineMs: number): Context {
    const { model, world } = this.#parts;
    const call: WorkloadCall = { client, deadlineMs, actions: 0 };
    return {
      client: client.number,
      model,
      random: new Rng(world.schedule.seed, `call ${id}`),
      propose: (...given: Parameters<Calls["propose"]>) =>
        this.#bounded(call, () => this.#propose(call, ...given)),
      read: (query, options) => this.#bounded(call, () => this.#read(call, query, options)),
      sleep: (ms) => this.#bounded(call, () => sleep(client.clock, ms)),
    };
  }

  /** A loop that awaits its actions is stopped by a promise that never settles, and any other loop by an error. */
  #bounded<Value>(call: WorkloadCall, ask: () => Promise<Value>): Promise<Value> {
    call.actions += 1;
    if (call.actions <= MAX_ACTIONS) return ask();
    const text = `a call of c${call.client.number + 1} ${ENDLESS}`;
    this.#parts.onEndless(text);
    if (call.actions > MAX_ACTIONS + 1) throw new RangeError(text);
    return new Promise(() => undefined);
  }

  async #propose(
    call: WorkloadCall,
    given: Uint8Array | NamedCall,
    decodeNamed?: Decode,
  ): Promise<Applied<unknown>> {
    if (!(given instanceof Uint8Array || given instanceof NamedCall)) {
      const text = `a command must be a Uint8Array, not ${typeof given}: encode it first`;
      throw new RaftError("RAFT_INVALID_COMMAND", text);
    }
    const [command, decode] =
      given instanceof NamedCall
        ? [given, decodeNamed]
        : [new Uint8Array(given), Reflect.get(given, DECODE_RESULT) as Decode | undefined];
    const { index, value } = await this.#request(call, { type: "propose", command }, decode);
    return { index, result: decode === undefined ? value : decode(value as never) };
  }

  async #read(
    call: WorkloadCall,
    query: unknown,
    { consistency = "linearizable" }: NodeReadOptions = {},
  ): Promise<Answered<unknown>> {
    throwIfInvalid(readRules.consistency("consistency", consistency));
    const { index, value: answer } = await this.#request(call, {
      type: "read",
      query,
      // The simulated clocks drift further than leases allow.
      consistency: consistency === "lease" ? "linearizable" : consistency,
    });
    return { index, answer };
  }

  async #request(
    { client, deadlineMs }: WorkloadCall,
    request: Request,
    decode?: Decode,
  ): Promise<Done> {
    const { scheduler, onInvoke, onReturn } = this.#parts.world;
    const operation: CustomOperation = {
      ...newOperation(scheduler, this.history.length, client.number, requestText(request)),
      request,
      value: undefined,
    };
    this.history.push(operation);
    onInvoke(operation);
    const end = (outcome: CustomOperation["outcome"]): void => {
      operation.outcome = outcome;
      operation.endStep = scheduler.steps;
      onReturn(operation);
    };
    try {
      const done = await client.calls.call(request, deadlineMs);
      operation.index = done.index;
      operation.value = kept(done.value);
      operation.answer = `${request.type === "read" ? "" : "is applied and "}${answerText(done.value, decode)}`;
      end("ok");
      return done;
    } catch (error) {
      if (!isRaftError(error)) throw error;
      if (isCausedByFaults(error)) this.#excused.add(error);
      operation.error = error.code;
      end(error.outcome);
      throw error;
    }
  }
}

/** Describes a result as its caller gets it. That of a definition travels as text, which can stand for a refusal. */
function answerText(value: unknown, decode: Decode | undefined): string {
  try {
    return `returns ${valueText(decode === undefined ? value : decode(value as never))}`;
  } catch (error) {
    return `rejects: ${messageOf(error)}`;
  }
}
