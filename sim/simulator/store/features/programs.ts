/** Programs of clients. Each one uses a feature of the store as an application does, with several calls. */

import { isRaftError } from "../../../../src/raft/errors.ts";
import type { Expectation } from "../../../../src/store/protocol/keys.ts";
import type { TransactionClient } from "../../../../src/store/client/transactions.ts";
import type { ProgramType } from "../../schedule/schedule.ts";
import { cache, register, watch } from "./watches.ts";
import { hostile } from "./hostile/hostile.ts";
import { ledger } from "./ledger/ledger.ts";
import { elect, lock } from "./locks.ts";
import { broken, says } from "../clients/process.ts";
import type { Process, Step } from "../clients/process.ts";
import { tour } from "./tours/tours.ts";
import { twoPhase } from "./two-phase/two-phase.ts";
import { work } from "./jobs/jobs.ts";
import { pause } from "../../../../src/raft/util/scope.ts";

/** Each step is an operation of its own. */
type Program = (process: Process) => AsyncGenerator<Step, Step>;

const ACCOUNTS: readonly string[] = ["account-0", "account-1", "account-2"];

export const PROGRAMS: Readonly<Record<ProgramType, Program>> = {
  watch,
  transfer,
  lock,
  work,
  cache,
  elect,
  register,
  ledger,
  "two-phase": twoPhase,
  hostile,
  tour,
};

/** The error with which the function of a transaction gives up. */
class Regret extends Error {
  readonly total: number;

  constructor(total: number) {
    super("the function gives up");
    this.total = total;
  }
}

/**
 * Moves money between accounts, with either form of a transaction, or only adds them up. The total must always be 0. Each transfer by a
 * function increments a counter of this process.
 */
async function* transfer(process: Process): AsyncGenerator<Step, Step> {
  const { store, rng, number, ending } = process;
  yield await takeSeat(process);
  const counted = { key: `transfers/${number}`, min: 0, max: 0 };
  for (let turns = rng.between(3, 8); turns > 0 && !ending.aborted; turns -= 1) {
    const plan = rng.pick(["move", "move", "move", "add up", "add up", "regret"] as const);
    const run = async (tx: TransactionClient): Promise<number> => {
      const total = await addUp(process, tx);
      if (plan === "add up") return total;
      await move(process, tx);
      tx.increment(counted.key);
      if (plan === "regret") throw new Regret(total);
      return total;
    };
    let total = 0;
    try {
      total = await store.transaction(run, { timeoutMs: rng.pick([100, process.timeoutMs]) });
      if (plan === "move") counted.min += 1;
      if (plan === "move") counted.max += 1;
    } catch (error) {
      if (error instanceof Regret) total = error.total;
      else if (!isRaftError(error)) throw error;
      else if (plan === "move" && error.outcome === "unknown") counted.max += 1;
    }
    yield {
      ...says(`wants to ${plan}, and finds a total of ${total}`),
      total,
      counted: { ...counted },
    };
  }
  return moveIfUnchanged(process);
}

/** Takes a seat if it is free, as do all programs that start in the same second. Only one of them may succeed. */
async function takeSeat({ store, clock, rng, timeoutMs }: Process): Promise<Step> {
  const key = `seat/${Math.floor(clock.now() / 1000)}`;
  const take = async (tx: TransactionClient): Promise<void> => {
    if ((await tx.get(key)) !== undefined) return;
    await pause(clock, rng.below(300));
    tx.increment(key);
  };
  await store.transaction(take, { timeoutMs });
  return { ...says(`has asked for ${key}`), counted: { key, min: 1, max: 1 } };
}

/** Reads the accounts in any order, slowly enough for other transfers to come in between. */
async function addUp({ clock, rng }: Process, tx: TransactionClient): Promise<number> {
  let total = 0;
  for (const key of rng.shuffled(ACCOUNTS)) {
    total += Number((await tx.get(key)) ?? 0);
    if (rng.chance(500_000)) await pause(clock, rng.below(60));
  }
  return total;
}

/** Deletes an account that becomes empty, so that conditions also concern missing keys. */
async function move({ rng, note }: Process, tx: TransactionClient): Promise<void> {
  const [from = "", to = ""] = rng.shuffled(ACCOUNTS);
  for (const [key, by] of [
    [from, -1],
    [to, 1],
  ] as const) {
    const balance = Number((await tx.get(key)) ?? 0) + by;
    if (balance === 0) tx.delete(key);
    else if (rng.chance(300_000)) tx.increment(key, by);
    else tx.put(key, balance);
    if (((await tx.get(key)) ?? 0) !== balance) note(broken("S34", "does not read its own write"));
  }
}

async function moveIfUnchanged({ store, rng, timeoutMs }: Process): Promise<Step> {
  const [from = "", to = ""] = rng.shuffled(ACCOUNTS);
  const read = await store.get(from, { timeoutMs });
  const expected: Expectation =
    read.modifiedIndex === undefined
      ? { type: "absent" }
      : { type: "index", index: read.modifiedIndex };
  const { index, status } = await store.transaction(
    {
      when: [{ key: from, expected }],
      then: [
        { type: "put", key: from, value: Number(read.value ?? 0) - 1 },
        { type: "increment", key: to, by: 1 },
      ],
    },
    { timeoutMs },
  );
  return { index, answer: `is ${status}` };
}
