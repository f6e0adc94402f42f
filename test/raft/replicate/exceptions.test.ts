/** Refusals, and exceptions of commands on all members or on some. */

import { EventEmitter, once } from "node:events";
import { expect, onTestFinished, test } from "vitest";
import { isRaftError, isRefusal, Refusal } from "../../../src/raft/index.ts";
import { membersOf, membersWith } from "./members.ts";

type Done = { done: string[] };

/** Returns a definition that stores these commands, and throws for all others. */
function knowing(...known: string[]) {
  const run = ({ done }: Done, name: string): number => {
    if (name === "overdraw") throw new Refusal("TOO_POOR", { has: 5n });
    if (!known.includes(name)) throw new TypeError(`cannot ${name}`);
    return done.push(name);
  };
  return bankOf(run);
}

/** Returns a definition whose commands pass their name to `run`. */
function bankOf<State = Done>(run: (state: State, name: string) => unknown) {
  const names = ["pay", "freeze", "odd", "overdraw"];
  const commands = Object.fromEntries(
    names.map((name) => [name, (state: State) => run(state, name)]),
  );
  return { name: "bank", initial: { done: [] }, commands };
}

const oldly = (name: string, state: Done = { done: [] }) =>
  (old.commands[name] ?? old.commands["odd"])?.(state);

const [old, next] = [knowing("pay"), knowing("pay", "freeze")];
type Members = Awaited<ReturnType<typeof membersOf>>;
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

test("followers that throw answer nothing, and do not outvote their leader, until fitting code heals them @slow", async () => {
  const { at, settle, clock, read, propose, deploy } = await membersOf(next, old, old);

  expect(await propose(3, "freeze")).toBe(1);

  await expect(read(2)).rejects.toThrow(/n2 answers no clients.*cannot freeze/);
  await expect(settle(at(3).read(undefined, { consistency: "local" }))).rejects.toThrow(
    "quorate repair n3 --from n1",
  );
  await expect(settle(at(3).ready({ timeoutMs: 100 }))).rejects.toThrow("cannot freeze");
  for (const _ of [1, 2]) await settle(at(1).node.verify());
  await expect(propose(1, "odd")).rejects.toMatchObject(FAILED);
  await clock.advance(1000);
  expect(await propose(1, "pay")).toBe(2);
  await deploy(next, 2, 3);
  for (const n of [1, 2, 3]) expect(await read(n)).toEqual({ done: ["freeze", "pay"] });
});

test.each([
  ["both are up", () => undefined],
  ["one is down", (cluster: Members) => cluster.at(3).kill()],
])(
  "a leader that throws at more commands than its followers does not impose its state if %s @slow",
  async (_, prepare) => {
    const cluster = await membersOf(old, next, next);
    await prepare(cluster);

    const calls = ["freeze", "odd"].map((name) => cluster.at(1).propose(name));
    await cluster.settle(Promise.allSettled(calls));

    await cluster.clock.advance(30_000);
    for (const n of [1, 2]) expect(await cluster.read(n)).toEqual({ done: ["freeze"] });
  },
);

test("a leader that throws alone does not impose its state if the others fall silent after their answer @slow", async () => {
  const { at, clock, read, network } = await membersOf(old, next, next, next, next);
  const carry = network.carry.bind(network);
  network.carry = (sender, message) => {
    if (message.type !== "Announcement" || !/^n[45]/.test(message.from)) carry(sender, message);
  };
  void at(1)
    .propose("freeze")
    .catch(() => undefined);
  await clock.advance(500);

  for (const n of [2, 3]) await at(n).kill();
  await clock.advance(11_000);
  network.carry = carry;

  await clock.advance(10_000);
  expect(await read(4)).toEqual({ done: ["freeze"] });
});

test("an overruled member that gets no state soon names a way out, and asks again @slow", async () => {
  const { clock, propose, read, lostTypes, waitingFor } = await membersOf(old, old, next);
  lostTypes.add("SnapshotChunk");

  await expect(propose(1, "freeze")).rejects.toMatchObject(FAILED);
  await clock.advance(2000);
  expect(waitingFor(3)).toContain("quorate repair n3 --from n1");

  lostTypes.clear();
  await clock.advance(10_000);
  expect(await read(3)).toEqual({ done: [] });
});

test("a majority that has thrown never gives up a command whose leader is gone @slow", async () => {
  const { at, clock, read, propose, start, waitingFor, deploy } = await membersOf(next, old, old);
  await propose(1, "freeze");
  await at(1).kill();

  await clock.advance(120_000);
  expect(waitingFor(2)).toContain("n1 was the leader, and may have acknowledged that command");
  await start(1, old);
  await clock.advance(120_000);
  expect(waitingFor(1)).toContain("Start n1 with the code that it ran before");

  await at(1).close();
  await start(1, next);
  await deploy(next, 2, 3);
  for (const n of [1, 2, 3]) expect(await read(n)).toEqual({ done: ["freeze"] });
});

test("a command that a later leader has applied is not given up, although its own leader has thrown @slow", async () => {
  const { at, clock, propose, start, waitingFor } = await membersOf(old, next, old);
  await at(3).kill();
  expect(await propose(1, "freeze")).toBe(1);

  await start(3, old);
  await at(2).kill();
  await clock.advance(60_000);

  expect(waitingFor(1)).toContain("n2 was the leader");
});

test.each([
  ["is down", (cluster: Members) => cluster.at(3).kill()],
  ["has other code", (cluster: Members) => cluster.deploy(next, 3)],
])(
  "an exception of the leader and a follower holds nothing up if the third member %s",
  async (_, prepare) => {
    const cluster = await membersOf(old, old, old);
    await prepare(cluster);
    await cluster.lead(1);
    const startedAt = cluster.clock.now();

    await expect(cluster.propose(2, "freeze")).rejects.toMatchObject(FAILED);

    expect(await cluster.propose(2, "pay")).toBe(1);
    expect(cluster.clock.now() - startedAt).toBeLessThan(100);
  },
);

test("a member that was right needs no operator after two others had a typo @slow", async () => {
  const typo = knowing();
  const { propose, deploy, read } = await membersOf(typo, typo, old);
  await expect(propose(1, "pay")).rejects.toMatchObject(FAILED);

  await deploy(old, 1, 2);

  expect(await propose(3, "pay")).toBe(1);
  for (const n of [1, 2, 3]) expect(await read(n)).toEqual({ done: ["pay"] });
});

test("a leader that stops or is removed leaves no exception open @slow", async () => {
  const { at, clock, settle, propose, deploy, lead } = await membersOf(old, old, old);
  const flood = (): void => {
    void at(3)
      .propose("odd")
      .catch(() => undefined);
    clock.setTimer(1, flood);
  };
  flood();

  await deploy(old, 1);
  await lead(2);
  void at(2)
    .node.changeMembers({ remove: ["n2"] })
    .catch(() => undefined);
  await settle(
    once(at(2).node.on("error", () => undefined) as never, "stopped").catch(() => undefined),
  );

  expect(await propose(1, "pay")).toBe(1);
});

test("an operator's word waits for the copy of the log @slow", async () => {
  const { at, clock, propose, start, waitingFor, storageOf } = await membersOf(next);
  await propose(1, "freeze");
  await at(1).kill();
  await start(1, old);
  await clock.advance(2000);
  const [, acceptFailure] = /QUORATE_ACCEPT_FAILURE=(\S+)/.exec(waitingFor(1) ?? "") ?? [];
  await at(1).kill();

  await start(1, { ...old, acceptFailure });
  storageOf(1).keepAside = () => Promise.reject(new Error("the disk is full"));
  await clock.advance(30_000);
  expect(at(1).logger.text).toContain("cannot copy its log: the disk is full");
  expect(waitingFor(1)).toContain("answers no clients");

  storageOf(1).keepAside = async () => "here";
  expect(await propose(1, "pay", undefined, { timeoutMs: 20_000 })).toBe(1);
  expect(at(1).logger.text).toContain("A copy of the log is in here");
});

test("the state machine of jsonState reads the variable that its advice names @slow", async () => {
  const { at, clock, propose, start, waitingFor } = await membersOf(next);
  await propose(1, "freeze");
  await at(1).kill();
  await start(1, old);
  await clock.advance(2000);
  const [, name = "", value] = /(QUORATE_\w+)=(\S+)/.exec(waitingFor(1) ?? "") ?? [];
  await at(1).kill();

  process.env[name] = value;
  onTestFinished(() => {
    delete process.env[name];
  });
  await start(1, old);

  expect(await propose(1, "pay")).toBe(1);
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
  await expect(propose(1, "odd", undefined, { timeoutMs: 20_000 })).rejects.toMatchObject(FAILED);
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

  expect(await propose(1, "pay", undefined, { timeoutMs: 30_000 })).toBe(1);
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

const filling = (letter: string) =>
  bankOf((_, name) => (name === "pay" ? "a" : letter).repeat(600_000));

test("a caller does not get a large result of its own member that the leader has not computed @slow", async () => {
  const { at, settle } = await membersOf(filling("b"), filling("b"), filling("c"));

  const calls = ["pay", "freeze", "pay"].map((name) => at(3).propose(name));
  const ends = await settle(Promise.allSettled(calls));

  expect(ends.map(({ status }) => status)).toEqual(["fulfilled", "rejected", "fulfilled"]);
  expect(ends[1]).toMatchObject({ reason: FAILED });
});

test("a caller gets a large result although its member has no room for reads @slow", async () => {
  const same = bankOf(() => "a".repeat(600_000));
  const { at, settle } = await membersWith({ node: { limits: { maxReads: 1 } } }, same, same, same);

  const calls = Array.from({ length: 6 }, () => at(3).propose("pay"));

  expect(await settle(Promise.allSettled(calls))).toMatchObject(
    calls.map(() => ({ status: "fulfilled" })),
  );
});

test("a subclass of Refusal with a name of its own is a refusal, too", async () => {
  class Taken extends Refusal {
    override readonly name = "Taken";
  }
  const taken = bankOf(() => {
    throw new Taken("TAKEN");
  });
  const { propose } = await membersOf(taken);

  await expect(propose(1, "pay")).rejects.toMatchObject({ code: "TAKEN" });
});

const saying = (text: string) =>
  bankOf((state, name) => `${String(oldly(name === "pay" ? name : text, state))} ${text}`);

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
  storageOf(1).stageChunk = async () => {
    await once(disk, "done");
  };
  await expect(clock.settle(at(1).propose("freeze"))).rejects.toMatchObject(FAILED);
  const killed = at(1).kill();
  disk.emit("done");
  await killed;

  await start(1, next);

  await expect(read(1)).rejects.toThrow(/needs a new version.*code that it ran before/);
  await deploy({ ...next, version: 2, previous: old }, 1);
  expect(await read(1)).toEqual({ done: [] });
});

test("a failed call waits for the snapshot although its member has no room for reads", async () => {
  const { at, clock, settle, storageOf } = await membersWith(
    { node: { limits: { maxReads: 1 } } },
    old,
  );
  const stageChunk = storageOf(1).stageChunk.bind(storageOf(1));
  storageOf(1).stageChunk = async (...chunk) => {
    await new Promise<void>((resolve) => clock.setTimer(50, resolve));
    return stageChunk(...chunk);
  };

  const savedAtRejection = [1, 2, 3].map(() =>
    at(1)
      .propose("freeze")
      .catch(() => at(1).node.status().snapshotIndex),
  );

  expect(await settle(Promise.all(savedAtRejection))).not.toContain(0);
});

const reducer = (state: { users: number }, add: number) =>
  Object.freeze(add === 0 ? state : { users: state.users + add });
const calling = (add: typeof reducer) => ({
  name: "users",
  initial: { users: 0 },
  commands: { add },
});

test("the log says how to call a reducer that freezes an unchanged state", async () => {
  const plain = calling((state, add) => Object.assign(state, reducer(state, add)));
  const { at, propose, deploy } = await membersOf(plain, plain, plain);

  await expect(propose(1, "add", 0)).rejects.toMatchObject(FAILED);

  expect(at(1).logger.text).toContain("reducer({ ...state }, action)");
  await deploy(plain, 3);
  expect(await propose(3, "add", 1)).toEqual({ users: 1 });
  await deploy(
    calling((state, add) => Object.assign(state, reducer({ ...state }, add))),
    1,
    2,
    3,
  );
  expect(await propose(1, "add", 0)).toEqual({ users: 1 });
});

const revoked = Proxy.revocable({}, {});
revoked.revoke();
const unreadable = (field: string) =>
  Object.defineProperty(new Error("odd"), field, { get: () => oldly(field) });

test.each([
  ["a revoked draft of immer", () => revoked.proxy],
  ["an error whose message throws", () => unreadable("message")],
  ["an error whose stack throws", () => unreadable("stack")],
])("the cluster goes on after a command or upgrade has thrown %s", async (_, make) => {
  const fail = () => {
    throw make();
  };
  const v1 = bankOf((__, name) => name === "pay" || fail());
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
  ...bankOf((state: { tally?: Tally }, name) => oldly(name) && (state.tally ??= new Tally()).add()),
  initial: {},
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

test("a repair of a member with a class instance keeps its log instead of its state @slow", async () => {
  const plain = { ...bankOf(() => 1), initial: {} };
  const { at, propose, settle, clock, storageOf, read } = await membersOf(plain, plain, tallying);
  await propose(1, "pay");
  await clock.advance(1000);
  storageOf(3).keepAside = async ({ logBytes }) => `${logBytes} bytes of log`;

  const { kept } = await settle(at(3).node.repair({ from: ["n1"] }));

  expect(kept).toMatch(/^[1-9]\d* bytes/);
  expect(await read(3)).toEqual({});
});

test("a large state is searched for a class instance without a comparison @slow", async () => {
  const initial = { rows: Array.from({ length: 100_000 }, () => 0) };
  const large = bankOf((state: { tally?: Tally }, name) => {
    if (name === "odd") state.tally = new Tally();
  });
  const { at, clock, propose, settle } = await membersOf({ ...large, initial });
  await propose(1, "pay");
  await settle(at(1).node.verify());

  await propose(1, "odd");
  await clock.advance(1000);

  expect(at(1).node.status().needsOperator).toBe(true);
});

test("the advice to repair names its obstacle while the leader cannot save its state @slow", async () => {
  const [canary, other] = [true, false].map((isCanary) =>
    bankOf((state: Done & { tally?: Tally }, name) => {
      if (name === "odd") return void (state.tally = new Tally());
      if (name === "overdraw") return delete state.tally;
      return isCanary ? state.done.push(name) : oldly(name, state);
    }),
  ) as [object, object];
  const { at, clock, propose, read, settle, waitingFor } = await membersOf(canary, other, other);
  const repair = () => settle(at(2).node.repair({ from: ["n1"] }));
  await propose(1, "odd");
  await propose(1, "freeze");
  await clock.advance(3000);
  expect(waitingFor(2)).toMatch(/remove the value that n1 cannot save.*repair n2 --from n1/);
  await expect(repair()).rejects.toThrow("while it cannot save its state");

  await propose(1, "overdraw");
  await clock.advance(1000);
  expect(waitingFor(2)).toContain("To go on, run");
  await repair();

  expect(await read(2)).toEqual({ done: ["freeze"] });
});

test("a member that differs from the majority keeps its state until an operator repairs it @slow", async () => {
  const other = bankOf((state: Done, name) => name === "freeze" || oldly(name, state));
  const canary = bankOf((state: Done, name) => state.done.push(name));
  const { at, clock, lead, propose, read, settle, waitingFor } = await membersOf(
    canary,
    other,
    other,
  );
  expect(await propose(1, "freeze")).toBe(1);
  await lead(2);
  await settle(at(2).node.verify());

  await expect(propose(2, "odd")).rejects.toMatchObject(FAILED);
  await clock.advance(20_000);

  expect(waitingFor(1)).toContain("quorate repair n1 --from n2");
  expect(await settle(at(1).node.repair({ from: ["n2"] }))).toHaveProperty("index");
  expect(await read(1)).toEqual({ done: [] });
});

test("an exception is confirmed although the only other member that is up differs, and has not thrown @slow", async () => {
  const canary = bankOf((state: Done, name) => state.done.push(name, name));
  const { at, clock, propose, settle } = await membersOf(old, old, canary);
  await propose(1, "pay");
  for (const _ of [1, 2, 3]) await settle(at(1).node.verify()).then(() => clock.advance(500));
  await at(2).kill();
  await clock.advance(2000);

  await expect(propose(1, "freeze")).rejects.toMatchObject(FAILED);

  expect(await propose(1, "pay")).toBe(2);
});
