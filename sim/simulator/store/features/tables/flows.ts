/**
 * The jobs and workflows of a drawn program. Each workflow has its own list of steps, which read rows, wait, and write what they have read.
 *
 * `values-arrive`: the data of a job, a signal, a message, a plain key and each result have the value that was sent. `fitting-code-runs`: a step may write
 * a row if all earlier steps have run with its migrations.
 */

import { isRaftError } from "../../../../../src/raft/errors.ts";
import type { TransactionWrites } from "../../../../../src/store/keys/client/transactions.ts";
import { workflow, type Flow } from "../../../../../src/store/jobs/client/workflow.ts";
import { Rng } from "../../../util/random.ts";
import { Swarm } from "../../../util/swarm.ts";
import { differenceOf } from "../../../util/values.ts";
import { broken, ignoreFault, says, withoutFrames, type Step } from "../../clients/process.ts";
import type { Answer } from "./module.ts";
import { copied, describePlain, isRow, KEYS, levelOf, listOf, type Row } from "./program.ts";
import { attempt, rowFor, type Visit } from "./visits.ts";

const [JOBS, FLOWS] = ["_depot-jobs", "_depot-flows"];
const READS = ["get", "range", "transaction", "query", "command"] as const;
const WRITES = ["tx", "put", "compareAndSet", "transaction", "revert"] as const;
const STEPS = ["read", "read", "write", "write", "sleep", "sleep", "value", "receive"] as const;

/** The data of a job has at most 16 KiB. */
const MAX_DATA_LENGTH = 3000;

/** Runs the jobs of all processes. A plain job writes rows. */
export function work(each: Visit): Promise<unknown> {
  const { store, program, module, rng, ending } = each;
  const options = { signal: ending, graceMs: 0, concurrency: 4 };
  const plain = withoutFrames(({ id, data }, tx) => {
    check(each, id, data);
    for (const table of listOf(2, () => rng.pick(program.tables))) {
      const row = rowFor({ ...each, table, id: `job ${id}` });
      tx.table(store.table(module, table.name)).put(program.keyToWrite(rng), row);
    }
    return valueOf(each, `result ${id}`);
  });
  const flows = withoutFrames(workflow((data, flow) => run(each, data, flow)));
  return Promise.all([
    store.queue(JOBS).work(plain, options).catch(ignoreFault),
    store
      .queue(FLOWS)
      .work(flows, { ...options, wrapsWorkflow: true })
      .catch(ignoreFault),
  ]);
}

/** Adds a job or a workflow, and waits for its result for a while. */
export function enqueue(each: Visit): Promise<Step> {
  const { store, rng, id, options } = each;
  const name = rng.pick([JOBS, FLOWS]);
  const queue = store.queue(name);
  return attempt({ ...each, id: "" }, `enqueue ${id} in ${name}`, async () => {
    await queue.enqueue(valueOf(each, id), { id, maxAttempts: 2, ...options });
    if (name === FLOWS && stepsOf(each, id).includes("receive"))
      await queue.send(id, "go", valueOf(each, `signal ${id}`), options);
    check(each, `result ${id}`, await queue.result(id, options));
    return says("has the result");
  });
}

/** Sends a value through a plain key or a channel. */
export function carry(each: Visit): Promise<Step> {
  const { store, program, rng, id, options, ending } = each;
  const [key, way] = [`_depot/${id}`, rng.pick(["key", "key", "channel", "durable"])];
  return attempt({ ...each, id: "" }, `carry ${id} through a ${way}`, async () => {
    if (way === "key") {
      const value = program.value(id, Infinity) as number;
      await store.put(key, value, options);
      const found = (await (each.embedded() ?? store).get(key, options)).value;
      const last = await store.compareAndSet(key, { type: "value", value }, undefined, options);
      // A new cluster lacks the key.
      if (found !== undefined) check(each, id, found, value);
      if (last.previous && last.status !== "ok")
        return broken("values-arrive", `cannot compare ${id}`);
      return says("has carried it");
    }
    const channel = store.channel(`_depot${id}`, { durable: way === "durable" });
    const done = new AbortController();
    const events = await channel.subscribe({ signal: AbortSignal.any([ending, done.signal]) });
    try {
      await channel.publish(valueOf(each, id));
      for await (const event of events) {
        if (event.type === "message") check(each, id, event.data);
        break;
      }
    } finally {
      done.abort();
    }
    return says("has carried it");
  });
}

function stepsOf({ program }: Visit, id: string): readonly (typeof STEPS)[number][] {
  const rng = new Rng(program.seed, `steps ${id}`);
  return listOf(rng.between(2, 7), () => rng.pick(STEPS));
}

/** The function of all workflows. */
async function run(each: Visit, data: unknown, flow: Flow): Promise<unknown> {
  const { program, build } = each;
  const rng = new Rng(program.seed, `workflow ${flow.id}`);
  const [reads, writes] = [
    new Swarm(program.seed, "step reads", READS),
    new Swarm(program.seed, "step writes", WRITES),
  ];
  const table = rng.pick(program.tables);
  const own = { ...each, table, rows: each.store.table(each.module, table.name) };
  let [held, isMixed]: [Row | undefined, boolean] = [undefined, false];
  check(each, flow.id, data);
  for (const [at, kind] of stepsOf(each, flow.id).entries()) {
    const [name, key, restMs] = [
      `${kind} ${at}`,
      rng.pick(KEYS),
      rng.below(each.pace * rng.pick([300, 2500])),
    ];
    const [read, write, id] = [reads.pick(rng), writes.pick(rng), `${flow.id} ${name}`];
    if (kind === "sleep") await flow.sleep(name, restMs + 1);
    if (kind === "value") check(each, id, await flow.step(name, () => valueOf(each, id)));
    if (kind === "receive") {
      const signal = await flow.receive("go", { timeoutMs: restMs + 1 });
      if (signal !== undefined) check(each, `signal ${flow.id}`, signal);
    }
    if (kind === "read") {
      const found = await flow.step(name, async () => {
        const row = await readRow(own, read, key);
        return { isNew: build.isNew, row: isRow(row) ? row : null };
      });
      held = found.row ?? held;
      isMixed ||= levelOf(table, found) !== levelOf(table, build);
    }
    if (kind === "write" && held !== undefined)
      await writeRow(own, flow, write, name, key, copied(table, build, { ...held, id }), isMixed);
  }
  if (rng.chance(200_000)) flow.fail("it is drawn so");
  return valueOf(each, `result ${flow.id}`);
}

async function readRow(each: Visit, way: (typeof READS)[number], key: string): Promise<unknown> {
  const { store, rows, table, module, build } = each;
  const [options, question] = [{ timeoutMs: 600 }, { table: table.name, equal: [key] }];
  if (way === "get") return (await rows.get(key, options)).value;
  if (way === "range")
    return (await rows.range({ start: key, limit: 1 }, options)).entries[0]?.value;
  if (way === "transaction")
    return await store.transaction((tx) => tx.table(rows).get(key), options);
  const calls = store.use(module, options);
  const result = await (way === "query" ? calls.get(question) : calls.act("step", [question]));
  const { answers, found } = result as { answers?: Answer[]; found?: unknown[] };
  const row = answers?.[0]?.found ?? found?.[0];
  // The guide says that a result of another release is the caller's business.
  return isRow(row) && row.passed === levelOf(table, build) ? row : undefined;
}

function writeRow(
  { store, rows, clock, record }: Visit,
  flow: Flow,
  way: (typeof WRITES)[number],
  name: string,
  key: string,
  row: Row,
  isMixed: boolean,
): Promise<unknown> {
  const options = { timeoutMs: 600 };
  const checkRefusal = (error: unknown): void => {
    if (!isMixed && isRaftError(error) && error.code === "RAFT_VERSION_MISMATCH")
      record(broken("fitting-code-runs", `may not write what it has read: ${error.message}`));
  };
  const put = ({ tx }: { tx: TransactionWrites }): void => {
    try {
      tx.table(rows).put(key, row);
    } catch (error) {
      checkRefusal(error);
      throw error;
    }
  };
  if (way === "revert")
    return flow.step(name, ({ tx }) => tx.table(rows).delete(key), { revertWrites: put });
  return flow.step(name, async (step) => {
    const startedAt = clock.now();
    try {
      if (way === "tx") put(step);
      else if (way === "put") await rows.put(key, row, options);
      else if (way === "transaction") await store.transaction(async (tx) => put({ tx }), options);
      else await rows.compareAndSet(key, { type: "absent" }, row, options);
    } catch (error) {
      // A later refusal comes from a member, whose table can have other migrations.
      if (clock.now() === startedAt) checkRefusal(error);
      throw error;
    }
  });
}

function valueOf({ program }: Visit, name: string): never {
  return program.value(name, MAX_DATA_LENGTH) as never;
}

function check(
  each: Visit,
  name: string,
  value: unknown,
  sent: unknown = valueOf(each, name),
): void {
  const [found, expected] = [describePlain(value), describePlain(sent)];
  if (found !== expected)
    each.record(broken("values-arrive", `gets as ${name} ${differenceOf(found, expected)}`));
}
