/**
 * A process that calls `replicate`: `replicated-member.js SUBJECT OPTIONS`. SUBJECT is a name in `SUBJECTS`, `rows` or the file of
 * `--state-machine`, and OPTIONS is a `MemberOptions` as JSON.
 */

import { mkdir } from "node:fs/promises";
import { setImmediate as nextTurn, setTimeout as sleep } from "node:timers/promises";
import { pathToFileURL } from "node:url";
import { Rng } from "../../sim/simulator/util/random.ts";
import { messageOf } from "../../src/raft/errors.ts";
import type { Replicated, Storage, Transport } from "../../src/raft/index.ts";
import type { AnyCommands } from "../../src/replicate/definition/definition.ts";
import { orReject } from "../../src/raft/util/promises.ts";
import { isRefusal } from "../../src/raft/util/refusal.ts";
import { blockTurns } from "../load/busy-loop.ts";
import type { Job, LoadResult, OwnStateJob, ProbeJob } from "../load/job.ts";
import { runLoad, serveJobs, tellParent } from "../load/serve-jobs.ts";
import { settle, type Target } from "../load/target.ts";
import { importFrom } from "./build.ts";
import { Counter, Texts } from "./byte-machines.ts";
import type { MemberOptions } from "./embedded-cluster.ts";
import { serveLargeState } from "./large-state.ts";
import { runOwnJob } from "./own-state.ts";

type Place = Readonly<Record<"id" | "address" | "folder", string>>;

/** The calls of a member, for any definition or state machine. */
interface Calls extends Pick<
  Replicated<{ initial: object }>,
  "node" | "ready" | "read" | "version"
> {
  readonly propose: (command: unknown, input?: unknown) => Promise<unknown>;
}

/** A state machine and its load. */
interface Subject {
  /** A definition, or a function that returns a `StateMachine`. */
  readonly stateMachine: object | (() => object);
  readonly workload: (client: Pick<Calls, "propose">, key: string, text: string) => unknown;
  /** Fills the state. It runs once, on the leader. */
  readonly setUp?: (client: Pick<Calls, "propose">) => unknown;
  readonly storage?: (place: Place) => Storage | Promise<Storage>;
  readonly transport?: (place: Place) => Transport | Promise<Transport>;
}

/** The exports of the file of `--state-machine`. */
interface OwnSubject extends Subject {
  readonly workload: (client: Pick<Calls, "propose">) => unknown;
}

interface Transfer {
  readonly from: string;
  readonly to: string;
  readonly amount: number;
}

const ACCOUNTS = 1000;
const LOCAL = { consistency: "local" } as const;

const [subjectName = "", options = ""] = process.argv.slice(2);
const { build, id, members, folder } = JSON.parse(options) as MemberOptions;
const peers = members.map((member) => `${member.id}=${member.address}`).join();
const raft = await importFrom(build, "quorate/raft");

const counter: Subject = {
  stateMachine: {
    name: "counter",
    initial: { total: 0 },
    commands: { add: (state: { total: number }, add: number) => (state.total += add) },
  },
  workload: ({ propose }) => propose("add", 1),
};
const level: Subject = {
  ...counter,
  storage: async () => raft.levelStorage(new (await import("level")).Level(folder)),
};

const texts: Subject = {
  stateMachine: {
    name: "texts",
    initial: { texts: new Map<string, string>() },
    commands: {
      store: (state: { texts: Map<string, string> }, input: { key: string; text: string }) =>
        state.texts.set(input.key, input.text).size,
    },
  },
  workload: ({ propose }, key, text) => propose("store", { key, text }),
};

const accounts = new Map(
  Array.from({ length: ACCOUNTS }, (_, n) => [accountOf(n), { balance: 1_000_000 }]),
);
let transfers = 0;
const bank: Subject = {
  stateMachine: {
    name: "bank",
    initial: { accounts },
    commands: {
      transfer(state: { accounts: typeof accounts }, transfer: Transfer) {
        const [from, to] = [state.accounts.get(transfer.from), state.accounts.get(transfer.to)];
        if (from === undefined || to === undefined || from.balance < transfer.amount)
          return { ok: false };
        from.balance -= transfer.amount;
        to.balance += transfer.amount;
        return { ok: true, balance: from.balance };
      },
    },
  },
  workload({ propose }) {
    transfers += 1;
    const [from, to] = [accountOf(transfers), accountOf(7 * transfers + 1)];
    return propose("transfer", { id: `t${transfers}`, from, to, amount: 5 });
  },
};

const ONE = Uint8Array.of(1);
const SUBJECTS: Readonly<Record<string, Subject>> = {
  counter,
  level,
  texts,
  bank,
  "counter class": { stateMachine: () => new Counter(), workload: ({ propose }) => propose(ONE) },
  "texts class": {
    stateMachine: () => new Texts(),
    workload: ({ propose }, key, text) => propose(Texts.command(key, text)),
  },
};

// The parent reads its messages from the standard output.
process.stdout.write = process.stderr.write.bind(process.stderr);
try {
  if (subjectName === "rows")
    await serveLargeState((given) => replicate({ ...given, id, peers, data: folder }));
  else
    await serve(
      SUBJECTS[subjectName] ??
        withRefusals((await import(pathToFileURL(subjectName).href)) as OwnSubject),
    );
} catch (error) {
  tellParent({ type: "error", message: `${subjectName}: ${messageOf(error)}` });
}

/** Checks the exports of a user's file. A refusal of its workload is an answer, and no failure. */
function withRefusals(subject: OwnSubject): Subject {
  const { stateMachine, workload, setUp } = subject;
  if (!stateMachine || typeof workload !== "function")
    throw new Error("it must export stateMachine and the function workload");
  if (setUp !== undefined && typeof setUp !== "function")
    throw new Error("its export setUp must be a function");
  let calls = 0;
  return {
    ...subject,
    workload(client) {
      const call = Promise.resolve(workload(client)).catch(unlessRefusal);
      // A workload that waits for no I/O would keep the timer from ending its round.
      return (calls += 1) % 256 === 0 ? call.then(() => nextTurn()) : call;
    },
  };
}

function unlessRefusal(error: unknown): void {
  if (!isRefusal(error)) throw error;
}

async function serve({
  stateMachine,
  workload,
  setUp,
  storage,
  transport,
}: Subject): Promise<void> {
  const place = { id, folder, address: members.find((each) => each.id === id)?.address ?? "" };
  if (storage) await mkdir(folder, { recursive: true });
  const replica = await replicate({
    ...(typeof stateMachine === "function"
      ? { stateMachine: (stateMachine as () => object)() }
      : stateMachine),
    id,
    peers,
    ...(storage ? { storage: await storage(place) } : { data: folder }),
    transport: await transport?.(place),
  });
  const { propose, read, version } = replica;
  const random = new Rng(1, id);
  let thenReads = false;
  const clientOf = (client: number) => ({ propose, read, version, random, sleep, client });
  const put: Target["put"] = (token, key, text, outcome) => {
    const call = orReject(() => Promise.resolve(workload(clientOf(token), key, text)));
    settle(thenReads ? call.then(() => read(totalOf, LOCAL)) : call, token, outcome);
  };
  const target: Target = {
    prepare(job) {
      thenReads = job.thenReads === true;
      return replica.ready();
    },
    put,
    get: (token, _key, outcome) => settle(read(totalOf), token, outcome),
  };
  let unblock: (() => void) | undefined;
  const own = {
    node: replica.node,
    ready: replica.ready,
    target,
    setUp: () => setUp?.(clientOf(0)),
  };
  const run = async (
    job: Job | OwnStateJob | (ProbeJob & { probe: "block" }),
  ): Promise<LoadResult> => {
    if ("own" in job) return runOwnJob(own, job);
    if (!("probe" in job)) return runLoad(target, job);
    unblock?.();
    unblock = job.turnMs > 0 ? await blockTurns(job.turnMs) : undefined;
    return { count: 0, elapsedMs: 0, latency: [], failed: 0 };
  };
  replica.node.on("role", ({ role }) => tellParent({ type: "role", role }));
  serveJobs(run, () => process.exit(0));
  tellParent({ type: "ready" });
}

/** Also runs a definition on a build from before named commands. That build gets the same function as `apply`, and the input as its command. */
async function replicate(given: object): Promise<Calls> {
  const start = raft.replicate as (options: object) => Promise<object> as (
    options: object,
  ) => Promise<Calls>;
  const { commands, ...rest } = given as { commands?: AnyCommands };
  if (commands === undefined || "defineState" in (raft as object)) return start(given);
  const [apply, ...others] = Object.values(commands);
  if (typeof apply !== "function" || others.length > 0)
    throw new Error("the other build has no named commands, so it runs only one plain function");
  const replica = await start({ ...rest, apply });
  return { ...replica, propose: (_, input) => replica.propose(input) };
}

/** The query of the counter. */
function totalOf(state: { total?: number }): number | undefined {
  return state.total;
}

function accountOf(number: number): string {
  return `account-${number % ACCOUNTS}`;
}
