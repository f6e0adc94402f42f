/** Refusals, and exceptions of `apply` on all members or on some. */

import { EventEmitter, once } from "node:events";
import { expect, test } from "vitest";
import { isRaftError, isRefusal, Refusal } from "../../../src/raft/index.ts";
import { membersOf } from "./members.ts";

/** Returns a definition that stores these commands, and throws for all others. */
function knowing(...known: string[]) {
  return {
    name: "bank",
    initial: { done: [] },
    apply({ done }: { done: string[] }, command: string) {
      if (command === "overdraw") throw new Refusal("TOO_POOR", { has: 5n });
      if (!known.includes(command)) throw new TypeError(`cannot ${command}`);
      return done.push(command);
    },
  };
}

const [old, next] = [knowing("pay"), knowing("pay", "freeze")];
const FAILED = { code: "RAFT_APPLY_FAILED", outcome: "unknown" };

test("a refusal reaches the caller with its code and fields, and is no error of Raft", async () => {
  const { propose, at } = await membersOf(old);

  const error = await propose(1, "overdraw").catch((thrown: unknown) => thrown);

  expect(error).toMatchObject({ code: "TOO_POOR", fields: { has: 5n } });
  expect([isRefusal(error, "TOO_POOR"), isRefusal(error, "X"), isRaftError(error)]).toEqual([
    true,
    false,
    false,
  ]);
  expect(at(1).logger.text).not.toContain("bug");
  expect(() => new Refusal("RAFT_TIMEOUT")).toThrow("without RAFT_");
});

test("if all members throw, only those calls fail, and the cluster goes on at once", async () => {
  const { at, settle, clock, read } = await membersOf(old, old, old);
  const [startedAt, { currentTerm }] = [clock.now(), at(1).node.status()];
  const commands = Array.from({ length: 300 }, (_, n) => (n % 3 === 0 ? "pay" : "freeze"));

  const ends = await settle(Promise.allSettled(commands.map((each) => at(2).propose(each))));

  expect(ends).toMatchObject(
    commands.map((_, n) => (n % 3 === 0 ? { value: n / 3 + 1 } : { reason: FAILED })),
  );
  expect((await read(3))["done"]).toHaveLength(100);
  expect(clock.now() - startedAt).toBeLessThan(200);
  expect(at(1).node.status().currentTerm).toBe(currentTerm);
});

test.each([1, 2])(
  "members that throw answer nothing and outvote nobody until fitting code heals them, if n%i leads @slow",
  async (leader) => {
    const { at, settle, clock, read, propose, lead, deploy } = await membersOf(next, old, old);
    await lead(leader);

    expect(await propose(3, "freeze")).toBe(1);

    await expect(read(2)).rejects.toThrow(/n2 answers no clients.*cannot freeze/);
    await expect(settle(at(3).read(undefined, { consistency: "local" }))).rejects.toThrow(
      "same code",
    );
    await expect(settle(at(3).ready({ timeoutMs: 100 }))).rejects.toThrow("cannot freeze");
    for (const _ of [1, 2]) await settle(at(1).node.verify());
    await expect(propose(1, "odd")).rejects.toMatchObject(FAILED);
    await clock.advance(1000);
    expect(await propose(1, "pay")).toBe(2);
    await deploy(next, 2, 3);
    for (const n of [1, 2, 3]) expect(await read(n)).toEqual({ done: ["freeze", "pay"] });
  },
);

test("a majority that threw goes on after 10 s without the member that did not @slow", async () => {
  const { at, settle, clock, read, propose, start } = await membersOf(next, old, old);
  await propose(1, "freeze");
  await clock.advance(3000);
  await at(1).kill();
  const killedAt = clock.now();

  expect(await propose(2, "pay", { timeoutMs: 20_000 })).toBe(1);

  expect(clock.now() - killedAt).toSatisfy((ms: number) => ms >= 10_000 && ms < 13_000);
  await expect(propose(2, "odd", { timeoutMs: 200 })).rejects.toMatchObject(FAILED);
  await settle((await start(1, next)).ready());
  expect(await read(1)).toEqual({ done: ["pay"] });
});

test("a rollback of the only member that did not throw lets the others go on @slow", async () => {
  const { clock, read, propose, deploy } = await membersOf(next, old, old);
  await propose(1, "freeze");
  await clock.advance(1000);

  await deploy(old, 1);

  expect(await propose(2, "pay")).toBe(1);
  for (const n of [1, 2, 3]) expect(await read(n)).toEqual({ done: ["pay"] });
});

test("a repair heals a member that has thrown @slow", async () => {
  const { at, settle, clock, read, propose } = await membersOf(next, next, old);
  await propose(1, "freeze");
  await clock.advance(1000);

  await settle(at(3).node.repair({ from: ["n1"] }));

  expect(await read(3)).toEqual({ done: ["freeze"] });
});

test("an exception is confirmed although the only other member needs a snapshot @slow", async () => {
  const { at, clock, read, propose, start, network } = await membersOf(old, old, old);
  await at(3).kill();
  await expect(propose(1, "odd", { timeoutMs: 20_000 })).rejects.toMatchObject(FAILED);
  const carry = network.carry.bind(network);
  network.carry = (sender, message) => {
    if (message.type !== "Announcement" || !message.from.startsWith("n2")) carry(sender, message);
  };
  void at(1)
    .propose("odd")
    .catch(() => undefined);
  await clock.advance(100);

  await at(2).kill();
  await start(3, old);

  expect(await propose(1, "pay", { timeoutMs: 30_000 })).toBe(1);
  expect(await read(3)).toEqual({ done: ["pay"] });
});

test.each(["close", "kill"] as const)(
  "a fix does not run the commands that have failed before a %s",
  async (end) => {
    const { at, read, propose, start, clock } = await membersOf(old);
    for (const _ of [1, 2, 3]) await expect(propose(1, "freeze")).rejects.toMatchObject(FAILED);
    await clock.advance(100);

    await at(1)[end]();
    await start(1, next);

    expect(await read(1)).toEqual({ done: [] });
  },
);

test("a subclass of Refusal with a name of its own is a refusal, too", async () => {
  class Taken extends Refusal {
    override readonly name = "Taken";
  }
  const apply = () => {
    throw new Taken("TAKEN");
  };
  const { propose } = await membersOf({ ...old, apply });

  await expect(propose(1, "pay")).rejects.toMatchObject({ code: "TAKEN" });
});

const saying = (text: string) => ({
  ...old,
  apply: (state: { done: string[] }, command: string) =>
    `${old.apply(state, command === "pay" ? command : text)} ${text}`,
});

test("members agree although their messages and results differ", async () => {
  const { at, settle, propose } = await membersOf(saying("a"), saying("b"));

  await Promise.allSettled([at(1).propose("pay"), propose(1, "odd")]);

  expect((await settle(at(1).node.verify())).outcome).toBe("equal");
});

test("commands, reads and a restart get through a flood of exceptions @slow", async () => {
  const { at, clock, read, propose, deploy } = await membersOf(old, old, old);
  const flood = (): void => {
    void at(1)
      .propose("odd")
      .catch(() => undefined);
    clock.setTimer(3, flood);
  };
  flood();
  await clock.advance(100);
  const startedAt = clock.now();

  await propose(2, "pay");
  await deploy(old, 3);

  expect(await read(3)).toEqual({ done: ["pay"] });
  expect(clock.now() - startedAt).toBeLessThan(3000);
});

test("a lone member that is killed before its snapshot refuses a fix, until that has a version @slow", async () => {
  const { at, read, start, clock, deploy, storageOf } = await membersOf(old);
  const disk = new EventEmitter();
  storageOf(1).stageChunk = async () => void (await once(disk, "done"));
  await expect(clock.settle(at(1).propose("freeze"))).rejects.toMatchObject(FAILED);
  const killed = at(1).kill();
  disk.emit("done");
  await killed;

  await start(1, next);

  await expect(read(1)).rejects.toThrow(/as previous.*If another member answers/);
  await deploy({ ...next, version: 2, previous: old }, 1);
  expect(await read(1)).toEqual({ done: [] });
});

const reducer = (state: { users: number }, add: number) =>
  Object.freeze(add === 0 ? state : { users: state.users + add });
const calling = (apply: typeof reducer) => ({ name: "users", initial: { users: 0 }, apply });

test("the log says how to call a reducer that freezes an unchanged state", async () => {
  const plain = calling((state, add) => Object.assign(state, reducer(state, add)));
  const { at, propose, deploy } = await membersOf(plain, plain, plain);

  await expect(propose(1, 0)).rejects.toMatchObject(FAILED);

  expect(at(1).logger.text).toContain("reducer({ ...state }, command)");
  await deploy(plain, 3);
  expect(await propose(3, 1)).toEqual({ users: 1 });
  await deploy(
    calling((state, add) => Object.assign(state, reducer({ ...state }, add))),
    1,
    2,
    3,
  );
  expect(await propose(1, 0)).toEqual({ users: 1 });
});

const revoked = Proxy.revocable({}, {});
revoked.revoke();
const unreadable = (field: string) =>
  Object.defineProperty(new Error("odd"), field, { get: () => old.apply({ done: [] }, field) });

test.each([
  ["a revoked draft of immer", () => revoked.proxy],
  ["an error whose message throws", () => unreadable("message")],
  ["an error whose stack throws", () => unreadable("stack")],
])("the cluster goes on after apply or upgrade has thrown %s", async (_, make) => {
  const fail = () => {
    throw make();
  };
  const v1 = { ...old, apply: (__: object, command: string) => command === "pay" || fail() };
  const { propose, deploy, waitingFor } = await membersOf(v1);

  await expect(propose(1, "odd")).rejects.toMatchObject(FAILED);
  await deploy({ ...v1, version: 2, previous: v1, upgrade: fail }, 1);

  expect(await propose(1, "pay")).toBe(true);
  expect(waitingFor(1)).toContain("upgrade has thrown");
});

class Tally {
  #count = 0;
  add(): number {
    return (this.#count += 1);
  }
}
const upgrade = () => ({ tally: new Tally() });
const tallying = {
  name: "tally",
  initial: {},
  apply: (state: { tally?: Tally }, command: string) =>
    old.apply({ done: [] }, command) && (state.tally ??= new Tally()).add(),
};

test.each(["an exception", "a switch"])(
  "%s causes no snapshot that would change a value @slow",
  async (cause) => {
    const { at, propose, deploy, clock } = await membersOf(tallying);
    const code =
      cause === "a switch" ? { ...tallying, version: 2, previous: tallying, upgrade } : tallying;
    await deploy(code, 1);
    await propose(1, "pay");
    if (cause === "an exception") await expect(propose(1, "odd")).rejects.toMatchObject(FAILED);
    await clock.advance(1000);
    await propose(1, "pay");
    expect(at(1).logger.text).toContain("state.tally is an instance of Tally");

    await deploy(code, 1);

    expect(await propose(1, "pay")).toBe(3);
  },
);
