/**
 * The clients of the key-value store: real `Client` instances, each with its own plan. Each text is written only
 * once, so that a read shows which operation wrote it.
 */

import { detached } from "../../../../src/raft/codec/msgpack.ts";
import type { LogIndex } from "../../../../src/core/types.ts";
import { isRaftError } from "../../../../src/raft/errors.ts";
import type { Client } from "../../../../src/store/client/client.ts";
import type { GetResult } from "../../../../src/store/client/calls.ts";
import type { WriteResult } from "../../../../src/store/keys/client/keys.ts";
import { encodeCommand, keysWrittenBy } from "../../../../src/store/protocol/commands.ts";
import type { WorkerId, WorkerNews } from "../../../../src/store/jobs/protocol/jobs.ts";
import { unpackNews } from "../../../../src/store/jobs/protocol/packed-claims.ts";
import type { MachineQuery } from "../../../../src/store/protocol/queries.ts";
import type { StoreCommand } from "../../../../src/store/protocol/commands.ts";
import type { PlainValue } from "../../../../src/store/protocol/values.ts";
import type { StartedMember, Workload, WorkloadWorld } from "../../cluster/application.ts";
import { onTime } from "../../engine/timetable.ts";
import { KIND, type Scheduler } from "../../engine/scheduler.ts";
import { newOperation } from "../../engine/trace.ts";
import { allowsLeases, MAX_LEASE_DRIFT_PPM } from "../../schedule/leases.ts";
import { isCall } from "../../schedule/schedule.ts";
import type { CallType, ClientPlan, PlannedOperation } from "../../schedule/schedule.ts";
import { Rng } from "../../util/random.ts";
import { Attempts } from "../checks/attempts.ts";
import { connect, linkToLeader, type ClientProcess } from "./client-process.ts";
import { checkErrors } from "../checks/error-checks.ts";
import { answerText, callText, commandText, type KeyOperation } from "./operation.ts";
import { FINISH_MS, LAST_RENEWAL_MS, LEASE_TTL_MS, type Process, type Step } from "./process.ts";
import {
  HOURLY_SCHEDULE,
  isOneTimeCode,
  LAST_EXPIRY_MS,
  MAX_TTL_MS,
  oneTimeCode,
  randomCommand,
} from "./random-command.ts";
import { takeBackups } from "./backups.ts";
import { Probes } from "./probes.ts";
import { ResumedWatches } from "./resumed-watches.ts";
import { Services } from "./services.ts";
import { readEnded, steadyClocksOf } from "../checks/wall-clocks.ts";
import type { Ending, Feature } from "../features/feature.ts";
import { FEATURES } from "../features/features.ts";
import { END_SCHEDULES } from "../features/jobs/end-schedules.ts";

/** The type of an operation on a single key. */
type KeyOperationType = Exclude<CallType, "command">;

interface SimulatedClient extends ClientProcess {
  /** The last known value of each key, which a compare-and-set of this client expects. */
  readonly seen: Map<string, PlainValue | undefined>;
}

type PlannedProgram = Pick<PlannedOperation, "id" | "type" | "key" | "deadlineMs">;

const PROGRAM_PLAN: ClientPlan = { attemptTimeoutMs: 300, retryBaseMs: 20 };

/** Maximum delays of the renewals of a program. With the last one, leases often expire. */
const RENEWAL_DELAYS_MS = [0, 0, 0.6 * LEASE_TTL_MS, 1.2 * LEASE_TTL_MS];

/** Number of leases, and of workers, that random commands use at a time. */
const MAX_LEASES = 2;

/** For operations that concern no single key. */
const NO_KEY = { key: "", value: undefined, expected: undefined };

/**
 * Time in milliseconds by which the wall clock is set ahead after the faults. From then on, it is later than the next occurrence of each
 * schedule, although it jumps by up to an hour. So a leader must look at all schedules again.
 */
const WALL_LEAD_MS = 3 * 3_600_000;

/** First id of the operations that are not in the schedule. */
const FIRST_UNPLANNED = 1_000_000;

export class StoreWorkload implements Workload<KeyOperation> {
  readonly history: KeyOperation[] = [];
  readonly finishMs: number = FINISH_MS;
  readonly #world: WorkloadWorld<KeyOperation>;
  readonly #clients: SimulatedClient[] = [];
  /** The objects that programs share, by their class. */
  readonly #shared = new Map<unknown, unknown>();
  readonly #services: Services;
  readonly #probes: Probes;
  readonly #watches: ResumedWatches;
  readonly #attempts: Attempts;
  /** Aborts when the faults have ended. */
  readonly #ending = new AbortController();
  readonly #programs: { readonly feature: Feature; readonly ended: Promise<void> }[] = [];
  readonly #randomCommands: Promise<void>[] = [];
  #unplanned = FIRST_UNPLANNED;
  /** The ids of the latest leases. */
  #leases: readonly LogIndex[] = [];
  /** The latest workers that random commands have registered. */
  #workers: readonly WorkerId[] = [];

  constructor(world: WorkloadWorld<KeyOperation>) {
    this.#world = world;
    this.#attempts = new Attempts(world.ghost);
    this.#probes = new Probes(world);
    this.#watches = new ResumedWatches(world);
    this.#services = new Services(world);
    world.scheduler.steadyClocks = steadyClocksOf(world.schedule);
    for (const plan of world.schedule.clients) this.#connect(plan);
  }

  get maxTtlMs(): number {
    return this.#world.schedule.operations.reduce(
      (max, { type }) => Math.max(max, maxTtlOf(type)),
      0,
    );
  }

  onStarted(member: StartedMember): void {
    this.#probes.onStarted(member);
    this.#watches.onStarted(member);
    this.#services.onStarted(member);
  }

  /** Schedules all planned operations. */
  start(): void {
    const { schedule, scheduler } = this.#world;
    const hasLeases = allowsLeases(schedule);
    takeBackups(this.#world);
    onTime(scheduler, schedule.operations, (planned) => {
      const { client, type, key, deadlineMs, id, bytes = 0, together = [] } = planned;
      const isPlain = together.length > 0;
      const who = this.#clients[client % Math.max(1, this.#clients.length)];
      const lease = hasLeases && planned.lease === true;
      if (who === undefined) return;
      if (!isCall(type)) this.#startProgram(who, planned);
      else if (type === "command") this.#randomCommands.push(this.#command(who, id, deadlineMs));
      else this.#call(who, id, type, `k${key}`, deadlineMs, { bytes, lease, isPlain });
      for (const put of together)
        this.#call(who, this.#unplanned++, "put", `k${put.key}`, put.deadlineMs, { isPlain });
    });
  }

  /** Sends writes from a client that connects directly to one node. */
  burst(slot: number, count: number): void {
    const client = this.#connect({ stuckTo: slot, attemptTimeoutMs: 200, retryBaseMs: 20 });
    for (let n = 0; n < count; n += 1) this.#call(client, this.#unplanned++, "put", "burst", 300);
  }

  /**
   * Makes a write and a linearizable read from each client that follows redirects. The returned operations are updated
   * when they end.
   */
  callByAll(deadlineMs: number): readonly KeyOperation[] {
    const free = this.#clients.filter(({ number }) => {
      const plan = this.#world.schedule.clients[number];
      return plan !== undefined && plan.stuckTo === undefined;
    });
    const types = ["put", "get"] as const;
    return free.flatMap((client) =>
      types.map((type) =>
        this.#call(client, this.#unplanned++, type, `final${client.number}`, deadlineMs),
      ),
    );
  }

  /** Stops all programs, and runs their endings. */
  finish(timeoutMs: number): readonly KeyOperation[] {
    this.#ending.abort();
    this.#world.scheduler.wallLeadMs = WALL_LEAD_MS;
    const endings = new Set([...FEATURES.flatMap(({ ending }) => ending ?? []), END_SCHEDULES]);
    return [...endings].flatMap((ending) => this.#runEnding(ending, timeoutMs) ?? []);
  }

  #runEnding(ending: Ending, timeoutMs: number): KeyOperation | undefined {
    const { type, call, program } = ending;
    const programs = this.#programs.filter(({ feature }) => feature.ending === ending);
    const others = programs.map(({ ended }) => ended);
    if (ending === END_SCHEDULES) others.push(...this.#randomCommands);
    if (others.length === 0) return undefined;
    const client = this.#connect(PROGRAM_PLAN, -MAX_LEASE_DRIFT_PPM);
    const id = this.#unplanned++;
    const operation = this.#begin(client, id, { type, ...NO_KEY, call });
    Promise.all(others)
      .then(async () => {
        const process = this.#processOf(client, { id, type, key: 0, deadlineMs: timeoutMs });
        for (const { beforeEnding } of new Set(programs.map(({ feature }) => feature)))
          if (beforeEnding !== undefined) await beforeEnding(process);
        return program(process);
      })
      .then(
        (step) => this.#endStep(operation, step),
        (error: unknown) => this.#fail(operation, error),
      );
    return operation;
  }

  /** Runs a program. The clock of a new process is as slow as leases allow, so it notices late that it has lost a lock. */
  #startProgram(named: SimulatedClient, planned: PlannedProgram): void {
    const feature = featureOf(planned.type);
    const delaysMs = feature.isPunctual === true ? [0] : RENEWAL_DELAYS_MS;
    const client =
      feature.sharesClient === true
        ? named
        : this.#connect(PROGRAM_PLAN, -MAX_LEASE_DRIFT_PPM, delaysMs);
    this.#programs.push({ feature, ended: this.#run(client, feature, planned) });
  }

  #connect(plan: ClientPlan, driftPpm?: number, delaysMs?: readonly number[]): SimulatedClient {
    const world = { ...this.#world, attempts: this.#attempts };
    const process = connect(world, this.#clients.length, plan, driftPpm, delaysMs);
    for (const each of [process.kv, process.store]) checkErrors(each, world);
    const client = { ...process, seen: new Map() };
    this.#clients.push(client);
    return client;
  }

  #call(
    client: SimulatedClient,
    id: number,
    type: KeyOperationType,
    key: string,
    deadlineMs: number,
    { bytes = 0, lease = false, isPlain = false } = {},
  ): KeyOperation {
    const ofKey = type === "increment" ? `count-${key}` : key;
    const seen = client.seen.get(ofKey);
    const asked = {
      type,
      key: ofKey,
      isPlain: isPlain && type === "put",
      value: valueOf(type, id, bytes),
      expected: type === "cas" && typeof seen === "string" ? seen : undefined,
    };
    const operation = this.#begin(client, id, { ...asked, call: callText(asked) });
    run(client.kv, { ...operation, type }, deadlineMs, lease).then(
      (done) => this.#end(client, operation, done),
      (error: unknown) => this.#fail(operation, error),
    );
    return operation;
  }

  /** Sends a random command. Never rejects. */
  #command(client: SimulatedClient, id: number, timeoutMs: number): Promise<void> {
    const rng = new Rng(this.#world.schedule.seed, `command ${id}`);
    const command = randomCommand(rng, this.#leases, this.#workers);
    if (this.#hasCorrectClocks && rng.chance(300_000))
      this.#randomCommands.push(
        this.#send(client, this.#unplanned++, oneTimeCode(rng, id), timeoutMs, rng),
      );
    if (this.#world.scheduler.steadyClocks === undefined && rng.chance(100_000))
      this.#randomCommands.push(
        this.#send(client, this.#unplanned++, HOURLY_SCHEDULE, timeoutMs, rng),
      );
    return this.#send(client, id, command, timeoutMs, rng);
  }

  get #hasCorrectClocks(): boolean {
    const { steadyClocks } = this.#world.scheduler;
    return steadyClocks !== undefined && steadyClocks.wrong === undefined;
  }

  #send(
    client: SimulatedClient,
    id: number,
    command: StoreCommand,
    timeoutMs: number,
    rng: Rng,
  ): Promise<void> {
    const call = commandText(command);
    const operation = this.#begin(client, id, { type: "command", ...NO_KEY, call, command });
    const accept = (index: LogIndex, value: unknown): void => {
      operation.index = index;
      operation.result = detached(value as KeyOperation["result"]);
    };
    return client.calls.propose(encodeCommand(command), accept, { timeoutMs }).then(
      () => {
        if (command.type === "grant-lease" && operation.index !== undefined)
          this.#leases = [...this.#leases.slice(1 - MAX_LEASES), operation.index];
        if (command.type === "work" && operation.result?.status === "ok")
          this.#onWorker(client, command, rng);
        operation.outcome = "ok";
        operation.answer = answerText(operation);
        this.#return(operation);
        const ttlMs = command.type === "put" ? command.ttlMs : undefined;
        for (const key of new Set(keysWrittenBy(command))) this.#services.onWritten(key, ttlMs);
        if (isOneTimeCode(command) && ttlMs !== undefined && operation.index !== undefined)
          this.#readAfter(client, command.key, operation.index, ttlMs);
      },
      (error: unknown) => this.#fail(operation, error),
    );
  }

  /** Reads a key just after its lifetime, if all wall clocks are correct. */
  #readAfter(client: SimulatedClient, key: string, index: LogIndex, ttlMs: number): void {
    const { scheduler } = this.#world;
    if (!this.#hasCorrectClocks) return;
    // Members round their clocks.
    scheduler.after(1000 * (ttlMs + 5), KIND.timer, client.actor, () => {
      if (this.#ending.signal.aborted) return;
      const asked = { type: "watch", ...NO_KEY, call: `read ${key} after its lifetime` } as const;
      const operation = this.#begin(client, this.#unplanned++, asked);
      readEnded(this.#services.pick() ?? client.kv, key, index).then(
        (step) => this.#endStep(operation, step),
        (error: unknown) => this.#fail(operation, error),
      );
    });
  }

  /** Records the worker of a random command. It usually asks for its jobs for a while, because the leader takes them back otherwise. */
  #onWorker({ calls }: SimulatedClient, { lease, request }: WorkerId, rng: Rng): void {
    this.#workers = [...this.#workers.slice(1 - MAX_LEASES), { lease, request }];
    const limit = { timeoutMs: MAX_TTL_MS };
    const ask = async (): Promise<void> => {
      for (let after: number | undefined = 0; after !== undefined;) {
        const query: MachineQuery = { type: "worker", lease, request, after };
        const { jobs }: WorkerNews = await calls.poll(
          query,
          (_, news) => unpackNews(news as WorkerNews),
          limit,
        );
        after = jobs && (jobs.at(-1)?.claim ?? after);
      }
    };
    if (rng.chance(700_000)) ask().catch(() => undefined);
  }

  /** Runs a program. Each of its steps is an operation. */
  async #run(
    client: SimulatedClient,
    { program }: Feature,
    planned: PlannedProgram,
  ): Promise<void> {
    const { id, type } = planned;
    const steps = program(this.#processOf(client, planned));
    for (let next = id, isOver = false; !isOver; next = this.#unplanned++) {
      const operation = this.#begin(client, next, { type, ...NO_KEY, call: type });
      try {
        const { value, done } = await steps.next();
        isOver = done === true;
        this.#endStep(operation, value);
      } catch (error) {
        return this.#fail(operation, error);
      }
    }
  }

  #processOf(
    client: SimulatedClient,
    { id, type, key, deadlineMs: timeoutMs }: PlannedProgram,
  ): Process {
    const { schedule, scheduler } = this.#world;
    return {
      ...client,
      variant: key,
      excuses: this.#world.ghost().excuses,
      rng: new Rng(schedule.seed, `program ${id}`),
      timeoutMs,
      hasCorrectClocks: this.#hasCorrectClocks,
      schedule,
      ending: this.#ending.signal,
      linkAs: (caller) => linkToLeader(this.#world, client.actor, caller),
      embedded: () => this.#services.pick(),
      disconnect: () => this.#world.network.disconnect(client.actor),
      kill: () => (client.actor.isAlive = false),
      freeze: (durationMs) => (client.actor.gateUs = scheduler.nowUs + 1000 * durationMs),
      block: (durationMs) => client.clock.block(durationMs),
      shared: <World>(Type: new (scheduler: Scheduler) => World) => {
        if (!this.#shared.has(Type)) this.#shared.set(Type, new Type(scheduler));
        return this.#shared.get(Type) as World;
      },
      record: (step) =>
        this.#endStep(
          this.#begin(client, this.#unplanned++, { type, ...NO_KEY, call: type }),
          step,
        ),
      track: async (call, make) => {
        const operation = this.#begin(client, this.#unplanned++, { type, ...NO_KEY, call });
        const step = await make();
        this.#endStep(operation, step);
        return step;
      },
    };
  }

  #endStep(operation: KeyOperation, step: Step): void {
    operation.outcome = "ok";
    operation.step = step;
    operation.cluster = this.#clients[operation.client]?.onlyCluster();
    operation.index = step.index;
    operation.answer = step.answer;
    this.#return(operation);
  }

  #begin(
    client: SimulatedClient,
    id: number,
    asked: Pick<
      KeyOperation,
      "type" | "key" | "value" | "expected" | "call" | "command" | "isPlain"
    >,
  ): KeyOperation {
    const { scheduler, onInvoke } = this.#world;
    const operation: KeyOperation = {
      status: undefined,
      found: undefined,
      foundIndex: undefined,
      ...newOperation(scheduler, id, client.number, asked.call),
      ...asked,
    };
    this.history.push(operation);
    onInvoke(operation);
    return operation;
  }

  #end(client: SimulatedClient, operation: KeyOperation, done: GetResult | WriteResult): void {
    operation.outcome = "ok";
    operation.index = done.index;
    if ("status" in done) {
      operation.status = done.status;
      operation.found = plain(done.previous?.value);
      operation.foundIndex = done.previous?.modifiedIndex;
      if (done.status === "ok") client.seen.set(operation.key, operation.value);
      this.#services.onWritten(operation.key);
    } else {
      operation.found = plain(done.value);
      operation.foundIndex = done.modifiedIndex;
      client.seen.set(operation.key, done.value);
    }
    operation.answer = answerText(operation);
    this.#return(operation);
  }

  #fail(operation: KeyOperation, error: unknown): void {
    // The loss of a lock has no outcome.
    operation.outcome = isRaftError(error) ? (error.outcome ?? "rejected") : "unknown";
    operation.error = isRaftError(error) ? error.code : String(error);
    this.#return(operation);
  }

  #return(operation: KeyOperation): void {
    operation.endStep = this.#world.scheduler.steps;
    this.#world.onReturn(operation);
  }
}

function featureOf(type: string): Feature {
  const feature = FEATURES.find((each) => each.type === type);
  if (feature === undefined) throw new RangeError(`no feature has the type ${type}`);
  return feature;
}

function maxTtlOf(type: string): number {
  if (isCall(type)) return type === "command" ? LAST_EXPIRY_MS : 0;
  return featureOf(type).maxTtlMs ?? LAST_RENEWAL_MS;
}

function run(
  kv: Client,
  operation: Omit<KeyOperation, "type"> & { readonly type: KeyOperationType },
  timeoutMs: number,
  lease: boolean,
): Promise<GetResult | WriteResult> {
  const { type, key, value, expected } = operation;
  const limits = { timeoutMs };
  // The previous value makes the checks stricter.
  const write = { timeoutMs, previous: operation.isPlain !== true };
  switch (type) {
    case "get":
      return kv.get(key, { timeoutMs, consistency: lease ? "lease" : "linearizable" });
    case "local-get":
      return kv.get(key, { timeoutMs, consistency: "local" });
    case "put":
      return kv.put(key, value ?? "", write);
    case "cas":
      return kv.compareAndSet(
        key,
        expected === undefined ? { type: "absent" } : { type: "value", value: expected },
        value,
        write,
      );
    case "delete":
      return kv.delete(key, write);
    case "append":
      return kv.append(key, String(value), write);
    case "increment":
      return kv.increment(key, Number(value), limits);
  }
}

/** Returns a text that no other operation writes, or the amount of an increment. */
function valueOf(type: KeyOperationType, id: number, bytes: number): string | number | undefined {
  switch (type) {
    case "put":
    case "cas":
    case "append":
      return `${id};`.padEnd(bytes, ".");
    case "increment":
      return 1;
    case "get":
    case "local-get":
    case "delete":
      return undefined;
  }
}

function plain(value: PlainValue | undefined): string | number | undefined {
  if (value === undefined || typeof value === "string" || typeof value === "number") return value;
  return value instanceof Uint8Array ? Buffer.from(value).toString("hex") : JSON.stringify(value);
}
