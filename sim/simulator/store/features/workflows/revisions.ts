/**
 * Workers with four revisions of a workflow, and jobs that need another release.
 *
 * - `fitting-code-runs`: code that fits its journal is never parked, in any queue.
 * - `mismatched-code-parks`: code that does not fit starts no step.
 * - `parked-job-keeps-attempts`: a parked job loses no attempt, and runs only when the model wakes it.
 * - `workflows-end`: each job ends without `redrive` as soon as fitting code runs.
 */

import { rejection } from "../../../../../src/raft/errors.ts";
import { pause } from "../../../../../src/raft/util/scope.ts";
import { partsOf } from "../../../../../src/store/client/client.ts";
import type { Job, JobAttempt } from "../../../../../src/store/jobs/client/attempt.ts";
import { givenNameOf } from "../../../../../src/store/jobs/client/journal.ts";
import { workflow, type Flow } from "../../../../../src/store/jobs/client/workflow.ts";
import { JOURNAL_IS_FULL } from "../../../../../src/store/jobs/protocol/journals.ts";
import type { Ghost } from "../../../safety/ghost.ts";
import type { MachineChecks } from "../../checks/machine-checks.ts";
import { ignoreFault, inModel, says } from "../../clients/process.ts";
import type { Process, Scene, Step } from "../../clients/process.ts";
import type { Feature } from "../feature.ts";
import { replacing } from "../plans.ts";

const PARCELS = "parcels";
const EARLY = "the release is not active";
const RETRIES = { maxAttempts: 100, backoff: { baseMs: 50, maxMs: 200 } };

/** The calls of each revision. The careful one inserts a step with `flow.ran`. The careless one renames a step, and adds a branch. The plain one is no workflow. */
const CALLS = {
  plain: [] as string[],
  old: ["ship", "rest"],
  careful: ["fraud", "ship", "rest"],
  careless: ["audit", "send", "rest"],
};

type Revision = keyof typeof CALLS;

class ParkingChecks {
  readonly #ghost: Ghost;
  readonly #machines: MachineChecks;

  constructor(ghost: Ghost, machines: MachineChecks) {
    this.#ghost = ghost;
    this.#machines = machines;
  }

  onCommit(): void {
    for (const { queue, id, state, error, failed } of this.#machines.model.store.jobs.jobs) {
      // The tour `undoing` drops its step "a".
      const isEdited = queue === PARCELS || error?.includes('flow.ran("a"');
      if (state === "parked" && error?.includes("flow.ran") && !isEdited)
        this.#ghost.report(
          "fitting-code-runs",
          `unchanged code has parked ${id}: ${error}`,
          undefined,
        );
      if (failed?.reasons.includes(EARLY))
        this.#ghost.report(
          "parked-job-keeps-attempts",
          `${id} has lost an attempt, because ${EARLY}`,
          undefined,
        );
    }
  }
}

export const revisions: Feature = {
  type: "revision",
  plan: replacing("put", "revision", 3, 200_000),
  program: dispatch,
  checks: [ParkingChecks],
  ending: { type: "revision", call: "finish all parcels", program: finishParcels },
};

async function* dispatch(process: Process): AsyncGenerator<Step, Step> {
  const { store, clock, rng, number, ending, kill } = process;
  const revision = rng.pick(["plain", "old", "careful", "careless"] as const);
  // Some workers have the release that is active now.
  const [release] =
    (rng.chance(500_000) && (await store.listReleases({ timeoutMs: 500 }).catch(ignoreFault))) ||
    [];
  partsOf(store).leases.calls.release = () => release && { id: release.id, migrations: "" };
  const working = work(process, revision, ending);
  yield says(`runs the ${revision} revision`);
  for (const kind of ["workflow", "plain"])
    await store
      .queue(PARCELS)
      .enqueue(kind, { id: `${kind}-${number}`, ...RETRIES })
      .catch(ignoreFault);
  await pause(clock, rng.below(2000), ending);
  if (rng.chance(300_000)) {
    kill();
    return says("dies");
  }
  await working;
  return says("ends");
}

function work(process: Process, revision: Revision, signal: AbortSignal): Promise<void> {
  const queue = process.store.queue(PARCELS);
  const working = queue.work(
    async (job, tx) => {
      if (job.data === "plain") return runPlain(process, job);
      const attempt = job as JobAttempt;
      if (revision === "plain")
        return process.record(
          says(`handles ${job.id}`, checkFit("mismatched-code-parks", revision, attempt)),
        );
      await workflow((_, flow) => deliver(process, revision, attempt, flow))(job, tx);
      const end = attempt.endAfter({ value: undefined }, []);
      if (end.type === "parked")
        process.record(says(`parks ${job.id}`, checkFit("fitting-code-runs", revision, attempt)));
    },
    { concurrency: 2, graceMs: 0, signal, wrapsWorkflow: revision !== "plain" },
  );
  return working.catch(ignoreFault);
}

function runPlain({ record, ending }: Process, { id, attempt }: Job): void {
  const problemIn = (scene: Scene): string | undefined => {
    const job = parcelIn(scene, id);
    if (job?.state === "running" && job.attempt === attempt) return;
    if (scene.isExcused() || scene.excuses.allow("wrongClock")) return;
    return `runs attempt ${attempt} of ${id}, which is ${job?.state} with ${job?.attempt} attempts`;
  };
  record(says(`runs ${id}`, inModel("parked-job-keeps-attempts", problemIn)));
  // A job keeps the frames of its error, which differ between hosts.
  if (!ending.aborted)
    throw Object.assign(rejection("RAFT_VERSION_MISMATCH", EARLY), { stack: EARLY });
}

async function deliver(
  { record }: Process,
  revision: Revision,
  job: JobAttempt,
  flow: Flow,
): Promise<void> {
  const step = (name: string) =>
    flow.step(name, () =>
      record(says(`starts ${name} of ${job.id}`, checkFit("mismatched-code-parks", revision, job))),
    );
  const branch = revision === "careless" ? step("audit") : undefined;
  for (let round = 0; round < 3; round += 1) {
    if (revision === "careful" && !flow.ran("ship", { insteadOf: "fraud" })) await step("fraud");
    await step(revision === "careless" ? "send" : "ship");
    await flow.sleep("rest", 300);
  }
  await branch;
}

/** Compares a revision with the journal with which its attempt has begun. */
function checkFit(
  property: "fitting-code-runs" | "mismatched-code-parks",
  revision: Revision,
  { id, job }: JobAttempt,
) {
  return inModel(property, (scene) => {
    const entries = parcelIn(scene, id)?.journal?.entries.slice(0, job.journal?.[1] ?? 0);
    if (entries === undefined) return undefined;
    const foreign = entries.find((entry) => !CALLS[revision].includes(givenNameOf(entry)));
    if (property === "fitting-code-runs")
      return foreign ? undefined : `parks ${id}, although its code fits`;
    return foreign && `starts a step of ${id}, although its code lacks ${foreign.name}`;
  });
}

function parcelIn({ model }: Scene, id: string) {
  return model.store.jobs.jobs.find((job) => job.queue === PARCELS && job.id === id);
}

async function finishParcels(process: Process): Promise<Step> {
  const { store, clock, timeoutMs } = process;
  const deadline = clock.now() + (2 * timeoutMs) / 3;
  const stopping = new AbortController();
  const working = (["careful", "careless"] as const).map((each) =>
    work(process, each, stopping.signal),
  );
  while (clock.now() < deadline) {
    const page = await store.queue(PARCELS).list({ limit: 1 }).catch(ignoreFault);
    if (page?.jobs.length === 0) break;
    await pause(clock, 250);
  }
  stopping.abort();
  await Promise.all(working);
  return says("has finished all parcels", (scene) => {
    const left = scene.model.store.jobs.jobs.find(
      (job) =>
        job.queue === PARCELS &&
        !(job.reason === JOURNAL_IS_FULL && scene.excuses.allow("fullJournal")),
    );
    scene.report(
      "workflows-end",
      left && `finds that ${left.id} has not ended: it is ${left.state}`,
    );
  });
}
