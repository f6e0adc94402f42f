/**
 * Workflows that have children and restart, in processes that die or are paused. `child-added-once`: a child is added once, its parent gets its result, and
 * it ends before the parent is undone. `separate-workflow-rounds`: each round has its own idempotency keys, and the signals arrive once and in order across
 * restarts. `workflows-end`: after the faults, each of these workflows ends.
 */

import { codeOf } from "../../../../../src/raft/errors.ts";
import { pause } from "../../../../../src/raft/util/scope.ts";
import { partsOf } from "../../../../../src/store/client/client.ts";
import type { StepContext } from "../../../../../src/store/jobs/client/step.ts";
import { workflow, type Flow } from "../../../../../src/store/jobs/client/workflow.ts";
import { JOURNAL_IS_FULL } from "../../../../../src/store/jobs/protocol/journals.ts";
import {
  broken,
  ignoreFault,
  inModel,
  LEASE_TTL_MS,
  says,
  withoutFrames,
} from "../../clients/process.ts";
import type { Process, Scene, Step } from "../../clients/process.ts";
import type { Feature } from "../feature.ts";
import { replacing } from "../plans.ts";

const [PARENTS, CHILDREN] = ["parents", "children"];
const PROCESSES = 3;

/** Each round takes one signal, which has the number of this round. */
const ROUNDS = 3;

const PLOTS = ["done", "done", "cancel", "fail", "dead child"] as const;
const CALL = { timeoutMs: 2000 };
const RETRIES = { maxAttempts: 3, backoff: { baseMs: 50, maxMs: 200 } };

/** A parent, and all that the processes have done and seen for it. */
interface Family {
  readonly id: string;
  readonly plot: (typeof PLOTS)[number];
  /** Whether the parent restarts as soon as one of its children has ended. */
  readonly isHasty: boolean;
  /** In this round, the parent throws and becomes a dead letter while a child still runs. 0 means never. */
  badRound: number;
  /** Number of signals that were accepted. */
  sent: number;
}

class Families {
  readonly all = new Map<string, Family>();
  /** The first value that any attempt has seen, by its subject. */
  readonly seen = new Map<string, string>();
  isRepaired = false;
}

export const families: Feature = {
  type: "family",
  plan: replacing("put", "family", PROCESSES, 333_333),
  program: raise,
  ending: { type: "family", call: "finish all families", program: finishFamilies },
};

async function* raise(process: Process): AsyncGenerator<Step, Step> {
  const { clock, rng, number, ending, kill, freeze, shared } = process;
  const traits = { isHasty: rng.chance(500_000), badRound: rng.pick([0, 0, 1, 2]) };
  const family = { id: `family-${number}`, plot: rng.pick(PLOTS), ...traits, sent: 0 };
  shared(Families).all.set(family.id, family);
  const running = [work(process, ending), guide(process, family).catch(ignoreFault)];
  yield says(`starts ${family.id} (${family.plot})`);
  await pause(clock, rng.below(rng.pick([300, 2000])), ending);
  if (rng.chance(300_000)) {
    kill();
    return says("dies");
  }
  if (rng.chance(300_000) && !ending.aborted) freeze(1.5 * LEASE_TTL_MS);
  await Promise.all(running);
  return says("ends");
}

async function work(process: Process, signal: AbortSignal): Promise<void> {
  const options = { concurrency: 2 * PROCESSES, graceMs: 0, signal, wrapsWorkflow: true };
  const handlers = {
    [PARENTS]: workflow((round, flow) => parent(process, round as number, flow)),
    [CHILDREN]: workflow((label, flow) => child(process, label as string, flow)),
  };
  await Promise.all(
    Object.entries(handlers).map(([name, handler]) =>
      process.store.queue(name).work(withoutFrames(handler), options).catch(ignoreFault),
    ),
  );
}

/** Reports it if a subject has had another value before. */
function see({ shared, record }: Process, property: string, subject: string, value: string): void {
  const { seen } = shared(Families);
  const first = seen.get(subject) ?? value;
  seen.set(subject, first);
  if (value !== first) record(broken(property, `sees ${value} as ${subject}, after ${first}`));
}

async function parent(process: Process, round: number, flow: Flow): Promise<unknown> {
  const { record, shared } = process;
  const family = shared(Families).all.get(flow.id) as Family;
  const { id, plot, isHasty } = family;
  const label = `${id}/${round}`;
  const charge = (step: StepContext): void => {
    see(process, "separate-workflow-rounds", `the user of ${step.idempotencyKey}`, label);
    step.tx.append(id, `${label};`);
  };
  const isAlone = inModel("child-added-once", ({ model }) => {
    const left = model.store.jobs.jobs.find(({ data }) => data === `"${label}/slow"`);
    return left && `undoes ${label} while its child is ${left.state}`;
  });
  await flow.step("charge", charge, { undo: () => record(says(`undoes ${label}`, isAlone)) });
  const add = async (name: string): Promise<void> => {
    // `no-shared-blame` would blame a lost process for a cancellation at the same moment.
    const options = { ...RETRIES, priority: "high", group: name } as const;
    const result = await flow.child(name, CHILDREN, `${label}/${name}`, options);
    if (result !== `${label}/${name}`)
      record(broken("child-added-once", `gets ${String(result)} in ${label}`));
  };
  const fails = plot === "fail" && round === 2;
  const failing = fails ? flow.sleep("deadline", 300).then(() => flow.fail("enough")) : undefined;
  const children = [add("quick"), add("slow")];
  const first = Promise.race(children).then(() => {
    if (round !== family.badRound) return;
    family.badRound = 0;
    throw new TypeError("the parent has a bug");
  });
  await Promise.all([first, failing, ...(isHasty && round < ROUNDS ? [] : children)]);
  for (let signal; (signal = (await flow.receive("go")) as number) !== round;) {
    if (signal === 0) continue;
    const isRepeat = signal < round;
    const check = ({ model, report }: Scene): void =>
      report(
        "separate-workflow-rounds",
        isRepeat && model.store.bounds.keptSignalIds < ROUNDS ? undefined : text,
      );
    const text = `gets the signal ${signal} in ${label}`;
    record(says(text, check));
  }
  if (round === ROUNDS) return undefined;
  // The signal 0 races with the restart. The model knows which round must have it.
  process.store.queue(PARENTS).send(id, "go", 0, CALL).catch(ignoreFault);
  return flow.restart(round + 1);
}

/** A slow child has a child in its own queue, which may be full. */
async function child(process: Process, label: string, flow: Flow): Promise<string> {
  const { all, isRepaired } = process.shared(Families);
  const { id, plot } = all.get(label.replace(/\/.*/, "")) as Family;
  see(process, "child-added-once", `the job of ${label}`, flow.id);
  await flow.step("work", (step) => step.tx.append(id, `${label};`));
  if (plot === "dead child" && label.endsWith("1/quick") && !isRepaired)
    throw new TypeError("the child has a bug");
  if (!label.endsWith("slow")) return label;
  await flow.sleep("rest", 200);
  // In the other rounds, the children inherit the group.
  const group = label.endsWith("1/slow") ? id : undefined;
  const add = (name: string) =>
    flow.child(name, CHILDREN, `${label}/${name}`, { ...RETRIES, priority: "high", group });
  await (isCramped(process) ? Promise.all([add("next"), add("also next")]) : add("next")).catch(
    (error) => {
      // The limit for ancestors can be small.
      if (codeOf(error) !== "RAFT_INVALID_COMMAND") throw error;
    },
  );
  return label;
}

/** Returns whether a full queue takes few children beyond its limit. Families then try to reach this bound. */
function isCramped({ store }: Process): boolean {
  return partsOf(store).leases.calls.bounds.surplusJobs <= 1;
}

/** Adds a parent, and sends its signals or cancels it. */
async function guide(process: Process, family: Family): Promise<void> {
  const { store, clock, rng, ending } = process;
  const { id, plot } = family;
  if (rng.chance(200_000) || isCramped(process))
    await store.queue(CHILDREN).configure({ maxWaiting: 1 }, CALL);
  const retries = family.badRound === 0 ? RETRIES : { maxAttempts: 1 };
  await store.queue(PARENTS).enqueue(1, { id, priority: "high", ...retries, timeoutMs: 10_000 });
  const gapMs = rng.pick([50, 1000]);
  for (let isOpen = true; isOpen && !ending.aborted; isOpen = await signalTo(process, family)) {
    await pause(clock, rng.below(gapMs), ending);
    if (plot === "cancel" && rng.chance(400_000)) await store.queue(PARENTS).cancel(id, CALL);
  }
}

/** Sends the next signal, or repeats the last one. Returns whether the parent needs more. */
async function signalTo({ store, rng }: Process, family: Family): Promise<boolean> {
  if (family.sent === ROUNDS) return false;
  const nth = family.sent > 0 && rng.chance(300_000) ? family.sent : family.sent + 1;
  const sending = store.queue(PARENTS).send(family.id, "go", nth, { id: String(nth), ...CALL });
  const isAccepted = await sending.catch(ignoreFault);
  if (isAccepted === true) family.sent = Math.max(family.sent, nth);
  return isAccepted !== false;
}

/** Corrects the code and continues the dead letters, until nothing is left or the time is over. */
async function finishFamilies(process: Process): Promise<Step> {
  const { store, clock, timeoutMs, shared } = process;
  const all = [...shared(Families).all.values()];
  const deadline = clock.now() + (2 * timeoutMs) / 3;
  const stopping = new AbortController();
  const working = work(process, stopping.signal);
  shared(Families).isRepaired = true;
  const advance = async (): Promise<boolean> => {
    await Promise.all(all.map((family) => signalTo(process, family)));
    let left = 0;
    for (const queue of [store.queue(PARENTS), store.queue(CHILDREN)]) {
      const { waiting, delayed, running, dead } = await queue.status();
      left += waiting + delayed + running + dead;
      if (dead === 0) continue;
      for (const { id, error = "" } of (await queue.list({ state: "dead" })).jobs)
        await (error.includes(JOURNAL_IS_FULL) && process.excuses.allow("fullJournal")
          ? queue.delete(id)
          : queue.redrive({ id }));
    }
    return left === 0;
  };
  // A child that finds its queue full for long tries only once a minute.
  const makeRoom = () => store.queue(CHILDREN).configure({ maxWaiting: null }).then(advance);
  while (clock.now() < deadline && (await makeRoom().catch(ignoreFault)) !== true)
    await pause(clock, 250);
  stopping.abort();
  await working;
  return says("has finished all families", (scene) => {
    const left = scene.model.store.jobs.jobs.find(
      ({ queue }) => queue === PARENTS || queue === CHILDREN,
    );
    scene.report(
      "workflows-end",
      left && `finds that ${left.id} has not ended: it is ${left.state}`,
    );
    for (const family of all) checkWrites(scene, family);
  });
}

/** Each round and each child writes its label at most once. If the parent is done and has waited for them, all have written. */
function checkWrites(
  { model: { store, lastIndex }, report }: Scene,
  { id, isHasty }: Family,
): void {
  const text = (store.at(id, lastIndex)?.value ?? "") as string;
  const labels = text.split(";").filter((each) => each !== "" && !each.endsWith("next"));
  const end = store.jobs.finished.jobs.find((job) => job.queue === PARENTS && job.id === id);
  const count = end?.state === "done" && !isHasty ? 3 * ROUNDS : labels.length;
  const holds = labels.length === count && new Set(labels).size === count;
  report(
    "child-added-once",
    holds ? undefined : `finds ${id} ${end?.state} with the writes "${text}"`,
  );
}
