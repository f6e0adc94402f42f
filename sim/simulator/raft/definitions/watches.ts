/** Keeps watches open on each process, and checks that they yield each state in order and end with the present one. */

import { isRaftError } from "../../../../src/raft/errors.ts";
import type { RaftNode } from "../../../../src/raft/node/node.ts";
import { pause } from "../../../../src/raft/util/scope.ts";
import { idOf } from "../../schedule/schedule.ts";
import { Rng } from "../../util/random.ts";
import { describeValue, differenceOf, isObject } from "../../util/values.ts";
import { copyable } from "../edits.ts";
import { countOf } from "../program.ts";
import type { Replica } from "../replicas.ts";
import type { Context } from "./context.ts";
import { remoteAnswer, type Answer, type Position, type Reads } from "./reads.ts";

/** The kinds of watches. The first two are local, and the third one follows its client from member to member. */
const [EACH_COMMAND, ONE_PART, REMOTE] = [0, 1, 2];
/** Time in milliseconds between two looks of a busy consumer at the state. */
const BUSY_MS = 100;
/** Time in milliseconds within which a local watch yields a change, even to a busy consumer. */
const IDLE_MS = 4 * BUSY_MS;

/** The observations of one process. */
interface Seen {
  /** The last values of its watches. */
  readonly watched: string[];
  waitsForVersion?: boolean;
  /** Number of watches whose `return` has not resolved. */
  ending: number;
}

export class Watches {
  readonly #context: Context;
  readonly #reads: Reads;
  readonly #seen = new Map<Replica, Seen>();
  #changedAtUs = 0;

  constructor(context: Context, reads: Reads) {
    this.#context = context;
    this.#reads = reads;
  }

  /** All processes that have run, in the order of their starts. */
  get replicas(): Iterable<Replica> {
    return this.#seen.keys();
  }

  get changedAtUs(): number {
    return this.#changedAtUs;
  }

  /** The state of a member has changed. */
  onChange(): void {
    this.#changedAtUs = this.#context.world.scheduler.nowUs;
  }

  /** The watches of each process. */
  get #kinds(): number[] {
    const { features } = this.#context.program;
    if (!features.has("watch")) return [];
    return features.has("remote") ? [EACH_COMMAND, ONE_PART, REMOTE] : [EACH_COMMAND, ONE_PART];
  }

  /** Starts what a service does for as long as its process lives. */
  start(replica: Replica): void {
    const { calls, machine, slot } = replica;
    const seen: Seen = { watched: [], ending: 0 };
    this.#seen.set(replica, seen);
    const who = `a watch on ${idOf(slot)}`;
    const busy = new Rng(this.#context.program.seed, `busy consumer ${this.#seen.size}`);
    const busyPpm = busy.pick([0, 0, 300_000, 1_000_000]);
    const watch = async (choice: number): Promise<void> => {
      let least = { ...this.#reads.newest };
      const select = this.#reads.selector(replica, choice);
      const values =
        choice === REMOTE
          ? remoteAnswers(replica.client.watch(choice))
          : calls.watch((...given) => watched(choice, select(...given)));
      try {
        for await (const value of values) {
          const text = describeValue(value);
          if (text === seen.watched[choice])
            this.#context.report("consistent-watches", `${who} repeats a value`);
          seen.watched[choice] = text;
          if (choice === ONE_PART) continue;
          this.#reads.checkAnswer(who, value as Answer, least);
          least = value as Answer;
          if (choice === EACH_COMMAND && busy.chance(busyPpm)) await missChange(replica, least);
        }
      } catch (error) {
        // Only the first value has a time limit.
        if (isRaftError(error) && /TIMEOUT|OVERLOADED/.test(error.code) && !seen.watched[choice])
          return calls.ready().then(() => watch(choice));
        this.#context.onError(who, replica, error);
      }
    };
    for (const choice of this.#kinds) watch(choice).catch(ignore);
    if (machine.newest === 1) return;
    seen.waitsForVersion = true;
    const onSwitch = async (): Promise<void> => {
      seen.waitsForVersion = false;
      if ((await calls.version()) !== 2)
        this.#context.report("fresh-reads", `${idOf(slot)} has waited for version 2 in vain`);
    };
    calls.waitForVersion(2).then(onSwitch).catch(ignore);
  }

  /** Reads and watches without a `select`, which fails for a state without a copy. Ends the watch while it waits for a change. */
  async look(who: string, node: RaftNode | undefined): Promise<void> {
    const replica = this.#context.replicas.of(node);
    if (!replica || !isObject(copyable(replica.machine.state.value))) return;
    const [seen, least] = [this.#seen.get(replica) as Seen, this.#reads.newest.count];
    // The state can have a value without a copy, or get one while these calls wait.
    const onError = (error: unknown): never => {
      if (isRaftError(error, "RAFT_QUERY_FAILED") && error.message.includes(": answer"))
        throw error;
      return this.#context.onError(who, replica, error);
    };
    const state = await replica.calls.read(undefined).catch(onError);
    const watch = replica.calls.watch();
    const counts = [state, (await watch.next().catch(onError)).value].map((each) =>
      countOf(each as object),
    );
    if (counts.some((count) => count < least))
      this.#context.report(
        "fresh-reads",
        `${who} has ${counts.join(" and ")} commands, expected ${least}`,
      );
    seen.ending += 1;
    await Promise.allSettled([watch.next(), watch.return?.()]);
    seen.ending -= 1;
  }

  /** Checks the local watches, unless the state has changed too recently for a busy consumer. */
  checkIdle(): void {
    const { replicas, world } = this.#context;
    if (world.scheduler.nowUs < this.#changedAtUs + 1000 * IDLE_MS) return;
    for (const [replica, { watched: last }] of this.#seen)
      if (replicas.of(world.nodeAt(replica.slot)) === replica)
        // A remote watch, or one without a first value, can still wait for a connection.
        for (const choice of this.#kinds.filter((each) => each !== REMOTE && last[each]))
          this.#checkWatch(`${idOf(replica.slot)} after a drill`, replica, choice);
  }

  /** Checks that nothing of this process still waits for the final state. */
  checkEnd(who: string, replica: Replica): void {
    const { waitsForVersion, ending } = this.#seen.get(replica) as Seen;
    const { version } = replica.machine;
    if (waitsForVersion === true && version === 2)
      this.#context.report("queries-wake", `${who} still waits for version 2`);
    if (ending > 0)
      this.#context.report("consistent-watches", `${who} has a watch that does not end`);
    for (const choice of this.#kinds) this.#checkWatch(who, replica, choice);
  }

  /** Checks that a watch has yielded the present value. */
  #checkWatch(who: string, replica: Replica, choice: number): void {
    const { state, version } = replica.machine;
    const last = this.#seen.get(replica)?.watched[choice] ?? "nothing";
    const expected = describeValue(
      watched(choice, this.#reads.select(who, state.value, version, choice)),
    );
    if (last !== expected)
      this.#context.report(
        "consistent-watches",
        `${who} has last watched ${differenceOf(last, expected)}`,
      );
  }
}

/** Keeps the consumer of a watch busy until the state has changed, and then long enough for the other watches to yield. */
async function missChange({ machine, member }: Replica, seen: Position): Promise<void> {
  const { clock } = member.calls.settings;
  while (countOf(machine.state.value) === seen.count && machine.version === seen.version)
    await pause(clock, BUSY_MS);
  await pause(clock, BUSY_MS);
}

async function* remoteAnswers(watch: AsyncIterable<{ answer: unknown }>): AsyncGenerator<Answer> {
  for await (const { answer } of watch) yield remoteAnswer(answer);
}

/** Returns what a watch yields for the answer of its selector. */
function watched(choice: number, answer: Answer): unknown {
  if (choice === REMOTE) return remoteAnswer({ ...answer, part: choice });
  return choice === ONE_PART ? answer.part : answer;
}

function ignore(): void {}
