/** Transactions that move money between accounts. `atomic-transactions`: they keep the total, and each takes effect as often as its caller is told. */

import { isRaftError } from "../../../../src/raft/errors.ts";
import type { Expectation } from "../../../../src/store/keys/protocol/keys.ts";
import type { TransactionClient } from "../../../../src/store/keys/client/transactions.ts";
import { LAST_TURNS } from "./locks.ts";
import { pause } from "../../../../src/raft/util/scope.ts";
import type { Process, Step, StepCheck } from "../clients/process.ts";
import { broken, inModel, says } from "../clients/process.ts";
import type { Feature } from "./feature.ts";

const ACCOUNTS: readonly string[] = ["account-0", "account-1", "account-2"];

export const transfers: Feature = {
  type: "transfer",
  plan: { turns: [1], minSize: 2, maxSize: 4 },
  program: transfer,
  ending: LAST_TURNS,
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
    yield says(
      `wants to ${plan}, and finds a total of ${total}`,
      findsTotal(total),
      counts(counted),
    );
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
  return says(`has asked for ${key}`, counts({ key, min: 1, max: 1 }));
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

/** Moves one unit or all that an account has. Deletes an account that becomes empty, so that conditions also concern missing keys. */
async function move({ rng, record }: Process, tx: TransactionClient): Promise<void> {
  const [from = "", to = ""] = rng.shuffled(ACCOUNTS);
  const amount = rng.chance(500_000) ? 1 : Number((await tx.get(from)) ?? 1);
  for (const [key, by] of [
    [from, -amount],
    [to, amount],
  ] as const) {
    const balance = Number((await tx.get(key)) ?? 0) + by;
    if (balance === 0) tx.delete(key);
    else if (rng.chance(300_000)) tx.increment(key, by);
    else tx.put(key, balance);
    if (((await tx.get(key)) ?? 0) !== balance)
      record(broken("atomic-transactions", "does not read its own write"));
  }
}

async function moveIfUnchanged({ store, rng, timeoutMs }: Process): Promise<Step> {
  const [from = "", to = ""] = rng.shuffled(ACCOUNTS);
  const read = await store.get(from, { timeoutMs });
  const expected: Expectation =
    read.modifiedIndex === undefined
      ? { type: "absent" }
      : { type: "index", modifiedIndex: read.modifiedIndex };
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
  return { ...says(`is ${status}`), index };
}

export function findsTotal(total: number): StepCheck {
  return ({ report }) => {
    if (total !== 0) report("atomic-transactions", `found accounts with a total of ${total}`);
  };
}

/** Checks that a counter is in the range that follows from the results of the transactions that increment it. */
export function counts({ key, min, max }: { key: string; min: number; max: number }): StepCheck {
  return inModel("atomic-transactions", ({ model }) => {
    const count = Number(model.store.at(key, Infinity)?.value ?? 0);
    if (count >= min && count <= max) return undefined;
    return `expects ${min} to ${max} transactions on ${key}, but ${count} have taken effect`;
  });
}
