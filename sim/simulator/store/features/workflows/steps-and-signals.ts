/**
 * The workflows of `workflows.ts`, and their checks. `step-effects-once`: a step runs to its end, and its writes take effect once, with its result. `same-workflow-replay`: all
 * attempts see the same. `signals-once-in-order`: signals arrive once and in order. `complete-undo`: steps are undone as promised. `workflow-timers`: waits and retries keep their times.
 * All but `workflow-timers` know only what the workflow has done and seen.
 */

import { messageOf } from "../../../../../src/raft/errors.ts";
import { pause } from "../../../../../src/raft/util/scope.ts";
import type { StepContext } from "../../../../../src/store/jobs/client/step.ts";
import type { Flow } from "../../../../../src/store/jobs/client/workflow.ts";
import { broken, inModel, says } from "../../clients/process.ts";
import type { Process, Scene, StepCheck } from "../../clients/process.ts";
import { markOf, tally } from "../jobs/tally.ts";

export const TRIPS = "trips";

/** Each trip gets the numbers from 1 to this one as signals. */
export const SIGNALS = 3;

export const PLOTS = [
  "done",
  "done",
  "cancel",
  "fail",
  "bad step",
  "bad undo",
  "bug",
  "cart",
] as const;

/** The steps with an `undo`, in the order of their starts. */
const BOOKINGS = ["flight", "hotel", "car"];

/** The durations in milliseconds of the waits that have one. */
const WAITS: Readonly<Record<string, number>> = { deadline: 100, haste: 95, go: 200 };

/** A clean-up step begins with this many pauses. The number must exceed `maxAttempts`. */
const POLLS = 4;

const BUG = "the function has a bug";

/** All that the processes have done and seen for one job. */
export class Trip {
  readonly id: string;
  readonly plot: (typeof PLOTS)[number];
  /** Whether the bug and the bad undo are corrected. */
  isRepaired = false;
  /** Number of signals that were accepted. */
  sent = 0;
  /** Number of pauses of the step that cleans up after the plot "fail". */
  polls = 0;
  /** The first value that any attempt has seen, by its subject. */
  readonly seen: Map<string, unknown> = new Map();
  readonly started: Set<string> = new Set();
  readonly undone: Set<string> = new Set();

  constructor(id: string, plot: Trip["plot"]) {
    this.id = id;
    this.plot = plot;
  }
}

/** Fills a cart until its last signal, which has another name. The first step lets several signals arrive before the loop looks at them. */
export async function shop({ clock, rng, record }: Process, trip: Trip, flow: Flow): Promise<void> {
  // Usually all signals have arrived when the loop begins.
  await flow.step("browse", async ({ signal }) => {
    for (let polls = rng.below(50); polls > 0 && trip.sent < SIGNALS && !signal.aborted; polls -= 1)
      await pause(clock, 100, signal);
  });
  const checkout = flow.receive("checkout").then(() => undefined);
  const items: unknown[] = [];
  for (let item; (item = await Promise.race([flow.receive("go"), checkout])) !== undefined;)
    items.push(item);
  if (items.length !== SIGNALS - 1)
    record(broken("signals-once-in-order", `finds ${items.join()} in the cart ${trip.id}`));
}

/** The function of the other workflows. Each step returns a new random number, and appends it to the key with the id of the job. */
export async function travel(process: Process, trip: Trip, flow: Flow): Promise<void> {
  const { clock, rng, record } = process;
  const { id, plot, seen, started, undone } = trip;
  const { firstOf, see, act } = toolsFor(process, trip);
  const book = async (name: string): Promise<string> => {
    const run = async (step: StepContext): Promise<number> => {
      const result = rng.below(1_000_000);
      started.add(name);
      if (name === "hotel") step.tx.use(tally).mark(id, step.attempt === 1 && rng.chance(150_000));
      await act(name, step, `${name}=${result}`);
      if (name === "car" && plot === "bad step") throw new Error(`error ${result}`);
      return result;
    };
    const undo = async (step: StepContext): Promise<void> => {
      const last = BOOKINGS.findLast((each) => started.has(each) && !undone.has(each)) ?? name;
      if (BOOKINGS.indexOf(last) > BOOKINGS.indexOf(name))
        record(broken("complete-undo", `undoes ${name} of ${id} before ${last}`));
      await act(name, step, `undo ${name}`);
      if (name === "hotel" && plot === "bad undo" && !trip.isRepaired) step.fail("the undo fails");
      else undone.add(name);
    };
    const revertWrites = (step: StepContext, result: number) =>
      act(name, step, `revert ${name}=${result}`);
    try {
      see(name, await flow.step(name, run, { undo, revertWrites, maxAttempts: 2 }));
      return name;
    } catch (error) {
      see(name, messageOf(error));
      throw error;
    }
  };
  let [calls, received] = [0, 0];
  const receive = async (timeoutMs?: number): Promise<void> => {
    const subject = `signal ${(calls += 1)}`;
    const sentBefore = firstOf(`the count before ${subject}`, trip.sent);
    const signal = await flow.receive("go", { timeoutMs });
    see(subject, signal);
    if (signal === undefined ? sentBefore > received : signal !== (received += 1))
      record(
        broken("signals-once-in-order", `gets ${JSON.stringify(signal)} as ${subject} of ${id}`),
      );
  };

  const both = [book("flight"), book("hotel")];
  const sleeps = ["deadline", "haste"].map((name) =>
    flow.sleep(name, WAITS[name] ?? 0).then(() => name),
  );
  see("the winner", await Promise.race([...both, ...sleeps]));
  await Promise.all(both);
  await receive(WAITS["go"]);
  // This step ends only if a signal reaches the running attempt.
  const count = received;
  const hold = flow.step("hold", async ({ signal, tx }) => {
    while (!seen.has("signal 2") && !signal.aborted) await pause(clock, 100, signal);
    if (signal.aborted) tx.append(id, "half;");
  });
  await Promise.all([hold, receive()]);
  record(says(`has got a signal for ${id}`, keepsTimes(id)));
  await book("car");
  await Promise.all(Array.from({ length: SIGNALS - count - 1 }, () => receive()));
  try {
    if (plot === "fail" || plot === "bad undo") flow.fail("the trip is off");
  } finally {
    if (plot !== "bug") await flow.step("tidy", (step) => act("tidy", step, "tidy"));
  }
  if (plot === "bug" && !trip.isRepaired) throw new TypeError(BUG);
}

/** Returns the functions with which a trip compares its attempts, and does the work of a step. */
function toolsFor({ clock, rng, record }: Process, trip: Trip) {
  const { id, plot, seen } = trip;
  const firstOf = <Value>(subject: string, value: Value): Value =>
    (seen.has(subject) ? seen : seen.set(subject, value)).get(subject) as Value;
  const see = (subject: string, value: unknown): void => {
    const [now, first] = [String(value), String(firstOf(subject, value))];
    if (now !== first)
      record(broken("same-workflow-replay", `sees ${now} as ${subject} of ${id}, after ${first}`));
  };
  /** Like a step that copies rows, it returns early if its signal aborts. */
  const act = async (name: string, step: StepContext, text: string): Promise<void> => {
    see(`the key of ${name}`, step.idempotencyKey);
    see(`the user of ${step.idempotencyKey}`, step.id);
    step.tx.append(id, `${text};`);
    await pause(clock, rng.below(200), step.signal);
    if (step.signal.aborted) step.tx.append(id, "half;");
    const isCleanUp = name === "tidy" && plot === "fail";
    const isPolling = rng.chance(70_000) || (isCleanUp && trip.polls < POLLS);
    if (isPolling && isCleanUp) trip.polls += 1;
    if (isPolling) step.retryAfter(rng.below(200));
    else if (step.attempt === 1 && rng.chance(100_000)) throw new Error("the attempt fails");
  };
  return { firstOf, see, act };
}

function keepsTimes(id: string): StepCheck {
  return inModel("workflow-timers", (scene) => problemOfTimes(scene, id));
}

/** Checks the cluster times in the journal of a trip. */
function problemOfTimes({ model }: Scene, id: string): string | undefined {
  const entries = model.store.jobs.jobs.find((job) => job.id === id)?.journal?.entries ?? [];
  const signalAt = entries.find(({ kind }) => kind === "signal")?.time ?? Infinity;
  const limits = new Map<string, number>();
  let lastEnd = 0;
  for (const entry of entries) {
    if (entry.kind === "signal" || entry.kind === "outcome") continue;
    const { kind, name, type, time, value, delayMs = 0 } = entry;
    // A `receive` that finds its signal records no start.
    const limit = limits.get(`${kind} ${name}`) ?? time;
    limits.set(`${kind} ${name}`, time + (WAITS[name] ?? delayMs));
    const text = `finds ${name} of ${id} ${type} at ${time}, with the limit ${limit}`;
    if (time < limit && (kind !== "receive" || value === undefined)) return text;
    if (type !== "done") continue;
    if (name === "go" && signalAt > limit !== (value === undefined))
      return `${text} and the result ${value}, but its signal came at ${signalAt}`;
    if (kind === "sleep" && limit < lastEnd) return `${text}, after a longer sleep`;
    if (kind === "sleep") lastEnd = limit;
  }
  return undefined;
}

/** Compares the writes of a trip that no longer runs with what its attempts have seen. */
export function checkTrip({ model: { store, lastIndex }, report }: Scene, trip: Trip): void {
  const { id, plot, seen, started, undone } = trip;
  const end = store.jobs.finished.jobs.find((job) => job.queue === TRIPS && job.id === id);
  // The job was never added, belongs to an earlier cluster, or was deleted.
  if (end === undefined) return;
  const text = (store.at(id, lastIndex)?.value ?? "") as string;
  const writesOf = (start: string) => text.split(";").filter((each) => each.startsWith(start));
  const expect = (property: string, holds: boolean, problem: string): void =>
    report(property, holds ? undefined : `finds ${id} ${end.state} with "${text}", but ${problem}`);

  expect("step-effects-once", writesOf("half").length === 0, "a step that was cut off has counted");
  for (const name of BOOKINGS) {
    const [writes, result] = [writesOf(name), seen.get(name)];
    const expected = typeof result === "number" ? `${name}=${result}` : "";
    const holds = result === undefined ? writes.length <= 1 : writes.join() === expected;
    expect("step-effects-once", holds, `the result of ${name} is ${String(result)}`);
  }
  const marks = Number(store.at(markOf(id), lastIndex)?.value ?? 0);
  expect(
    "step-effects-once",
    marks === writesOf("hotel").length,
    `its command has run ${marks} times`,
  );

  if (end.state === "done") {
    const mayBeDone = ["done", "cancel", "bug", "cart"].includes(plot);
    return expect("complete-undo", mayBeDone && undone.size === 0, "it has failed");
  }
  const reverts = BOOKINGS.flatMap(writesOf).map((write) => `revert ${write}`);
  const left = [...started].filter((name) => writesOf(`undo ${name}`).length !== 1);
  const matches = writesOf("revert").join() === reverts.toReversed().join();
  expect("complete-undo", matches, "the reverted writes do not match");
  expect("complete-undo", left.length === 0, `the undo of ${left.join()} has not written once`);
  const isTidy = end.error !== "the trip is off" || writesOf("tidy").length === 1;
  expect("complete-undo", isTidy, "its step in finally has not run once");
  expect("complete-undo", end.error?.includes(BUG) !== true, "a bug must undo nothing");
}
