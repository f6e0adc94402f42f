/** Programs that write one table in every way, and read it through its indexes while these are built and dropped. */

import type { RaftError } from "../../../../../src/raft/errors.ts";
import { pause } from "../../../../../src/raft/util/scope.ts";
import type { IndexValue } from "../../../../../src/store/protocol/index-types.ts";
import type { IndexDefinition, IndexInfo } from "../../../../../src/store/protocol/indexes.ts";
import { withDeployment } from "../../../schedule/deployment.ts";
import type { Fault, Schedule } from "../../../schedule/schedule.ts";
import { deepEqual } from "../../../util/deep-equal.ts";
import { Rng } from "../../../util/random.ts";
import { broken, ignoreFault, LEASE_TTL_MS, says, withoutFrames } from "../../clients/process.ts";
import type { Process, Step } from "../../clients/process.ts";
import { isComplete, listingOf, valuesIn } from "../../model/naive-indexes.ts";
import type { Feature } from "../feature.ts";
import { dateAt } from "../tours/tour.ts";
import { gives, IndexChecks, type State } from "./index-checks.ts";
import {
  ask,
  firstBuildMs,
  GUEST_PREFIX,
  hotelOf,
  INDEXES,
  KEYS,
  lateBuildsMs,
  SUITE,
  swapped,
} from "./machine.ts";
import type { Act, Answer, Guest, Question } from "./machine.ts";

const CARDS = [0, -0, 1, -1.5, 2 ** 53, "", "a", "a\0", "ab", "😀", "\uffff", true, false];
const FIELDS: Readonly<Record<string, readonly IndexValue[]>> = {
  card: [...CARDS, dateAt(-1), dateAt(1)],
  room: ["r", "r", "r\0", 1],
  bed: [-2, -1, 0, 1, 2, 10],
};

/** The only row whose lifetime other calls change. */
const PROLONGED = "a";

/** No fault causes these errors. */
const UNEXPECTED = [undefined, "RAFT_INTERNAL", "RAFT_ROLLED_BACK", "RAFT_COMMAND_FAILED"];

export const indexes: Feature = {
  type: "index",
  plan: withIndexes,
  program: visit,
  checks: [IndexChecks],
  ending: { type: "index", call: "complete all indexes", program: complete },
};

/** Adds two programs, restarts with other builds, and a deployment, to each sixteenth seed and to the profile `indexes`. */
function withIndexes(given: Schedule): Schedule {
  const rng = new Rng(given.seed, "generate indexes");
  if (given.seed % 16 !== 8 && given.profile !== "indexes") return given;
  const deploys = given.deployAtMs === undefined && rng.chance(700_000);
  const schedule = deploys ? withDeployment(given, given.seed % 3 === 0) : given;
  const { nodes, operations, faults, durationMs, deployAtMs = durationMs } = schedule;
  const firstId = Math.max(0, ...[...operations, ...faults].map(({ id }) => id)) + 1;
  const program = { type: "index", atMs: 0, client: 0, key: 0, deadlineMs: durationMs };
  const restarts = [0, 1, 2, 3].map((at): Fault => {
    const atMs =
      at < 3
        ? rng.between(firstBuildMs(schedule), deployAtMs)
        : rng.between(lateBuildsMs(schedule), durationMs);
    const action = { type: "crash", target: rng.below(nodes), downMs: 20 } as const;
    return { id: firstId + at, when: { type: "at", atMs }, action };
  });
  return {
    ...schedule,
    limits: { ...schedule.limits, indexRows: rng.between(1, 3), indexBytes: rng.pick([100, 1000]) },
    operations: [...operations, ...[0, 1].map((at) => ({ ...program, id: firstId + at }))],
    faults: [...faults, ...restarts],
  };
}

/** A process with its view of the machine, and the name and the options of one call. */
type Visit = ReturnType<typeof visitOf>;

function visitOf(process: Process, id: string) {
  const { store, clock, rng } = process;
  const hotel = hotelOf(clock, INDEXES, rng.pick([undefined, 2]));
  const options = { timeoutMs: rng.pick([30, 300, 300, 2000]) };
  const queue = store.queue(`_hotel${process.number}`);
  return { ...process, id, hotel, options, queue, guests: store.table(hotel, "guests") };
}

/** Starts a few calls at a time. It does not wait for them, because a call that needs an incomplete index takes long. */
async function* visit(process: Process): AsyncGenerator<Step, Step> {
  const { clock, rng, number, ending, timeoutMs } = process;
  const { queue, guests } = visitOf(process, "");
  const handler = withoutFrames(({ data }, tx) => {
    for (const key of data as string[]) tx.table(guests).put(key, guestOf(rng, "job"));
  });
  const calls: Promise<unknown>[] = [
    queue.work(handler, { signal: ending, graceMs: 0 }).catch(ignoreFault),
  ];
  yield says("begins");
  for (const deadline = clock.now() + timeoutMs; clock.now() < deadline && !ending.aborted;) {
    const kind = rng.pick([command, command, put, race, write, write, read, read, read]);
    for (let left = rng.between(1, 4); left > 0; left -= 1)
      calls.push(kind(visitOf(process, `${number + 1}.${calls.length}`)));
    await pause(clock, rng.below(rng.pick([5, 200, 600])), ending);
  }
  await Promise.all(calls);
  return says("ends");
}

function command(each: Visit, first: readonly Act[] = []): Promise<Step> {
  const { store, rng, id, hotel, options } = each;
  // Small commands are more likely to share an entry.
  const length = first.length === 0 ? rng.between(1, 4) : rng.pick([0, 0, 0, 1, 3]);
  const others = Array.from({ length }, (): Act => {
    const [key, guest] = [rng.pick(KEYS), guestOf(rng, id)];
    const { name, equal } = questionOf(rng, false);
    return rng.pick<Act>([
      { name, equal },
      { name, equal },
      { key },
      { key, guest, ttlMs: rng.pick([undefined, 200]) },
      { key, guest: { id, room: SUITE }, name: "perRoom" },
      { swap: rng.shuffled(KEYS).slice(0, 2) },
    ]);
  });
  const acts = [...first, ...others];
  return attempt(each, `act ${JSON.stringify(acts)}`, async () => {
    await store.use(hotel, options).act(id, acts);
    return written(id);
  });
}

/** The puts of one moment share a batch. */
function put(each: Visit, guest = guestOf(each.rng, each.id)): Promise<Step> {
  const key = each.rng.pick(KEYS);
  return attempt(each, `put ${key} ${JSON.stringify(guest)}`, async () => {
    await each.guests.put(key, guest);
    return written(each.id);
  });
}

/** Commands look up the values of a put in flight, which the leader does not foresee. Two of them can share an entry. */
function race(each: Visit): Promise<unknown> {
  const guest = guestOf(each.rng, `${each.id}+`);
  const questions = INDEXES.flatMap((index) => {
    const equal = index.kind === "index" ? undefined : valuesIn(index, guest);
    return isComplete(equal) ? { name: index.name, equal } : [];
  });
  const ids = [each.id, `${each.id}b`].slice(each.rng.below(2));
  return Promise.all([
    put({ ...each, id: guest.id }, guest),
    ...ids.map((id) => command({ ...each, id }, [each.rng.pick(questions)])),
  ]);
}

/** Changes rows in one of the other ways. */
function write(each: Visit): Promise<Step> {
  const { store, guests, queue, clock, rng, id, options } = each;
  const keys = rng.shuffled(KEYS).slice(0, 2);
  const [key = "", other = ""] = keys;
  const guest = guestOf(rng, id);
  /** Those that resolve with true have written a row with `id`. */
  const ways: Readonly<Record<string, () => Promise<unknown>>> = {
    delete: () => guests.delete(key, options),
    deletePrefix: () => guests.deletePrefix(rng.pick([key, key, "a", ""]), options),
    expire: () => guests.expire(PROLONGED, 100, options),
    "put no object": () => store.put(GUEST_PREFIX + key, rng.pick([1, [guest]]), options),
    enqueue: () => queue.enqueue(keys, { maxAttempts: 1, ...options }),
    compareAndSet: async () =>
      (await guests.compareAndSet(key, { type: "absent" }, guest, options)).status === "ok",
    async list() {
      const puts = [key, other, key].map((row, at) => ({
        type: "put" as const,
        key: GUEST_PREFIX + row,
        value: at === 0 ? guest : guestOf(rng, id),
      }));
      const deletion = { type: "delete", key: GUEST_PREFIX + rng.pick(KEYS) } as const;
      // oxlint-disable-next-line unicorn/no-thenable -- It is a list of operations.
      const list = { then: puts.toSpliced(rng.below(3), 0, deletion as never) };
      return (await store.transaction(list, options)).status === "committed";
    },
    swap: () =>
      store.transaction(async (tx) => {
        const rows = await Promise.all(keys.map((row) => tx.table(guests).get(row)));
        const writes = swapped(keys, rows, id);
        for (const [row, value] of writes) tx.table(guests).put(row, value);
        return writes.length > 0;
      }, options),
    async lease() {
      const lease = await store.grantLease({ ttlMs: LEASE_TTL_MS, ...options });
      try {
        await guests.put(key, guest, { lease, ...options });
        await pause(clock, rng.below(500));
      } finally {
        await lease.release().catch(ignoreFault);
      }
      return true;
    },
    async lifetime() {
      const ttlMs = rng.between(20, 400);
      await guests.put(key, guest, { ttlMs, ...options });
      // Members round their clocks.
      await pause(clock, ttlMs + 5);
      await read({ ...each, id: "" }, each.hasCorrectClocks && key !== PROLONGED ? id : undefined);
      return true;
    },
  };
  const [name, way] = rng.pick(Object.entries(ways));
  return attempt(each, `${name} ${keys.join()} ${JSON.stringify(guest)}`, async () =>
    (await way()) === true ? written(id) : says("ends"),
  );
}

/** Reads through the client's table or a query, and follows the cursor. `expired` is the id of a row whose lifetime is over. */
async function read(each: Visit, expired?: string): Promise<void> {
  const { rng, hotel, options, clock } = each;
  const client = (rng.chance(600_000) ? each.embedded() : undefined) ?? each.store;
  const way = rng.pick(["table", "table", "query", "query", "query", "list"]);
  const others = [questionOf(rng, false), questionOf(rng, true)].slice(rng.below(3));
  const send = async (question: Question): Promise<readonly (Answer | null | undefined)[]> => {
    if (way === "table") return [await ask(client.table(hotel, "guests"), question, options)];
    const machine = client.use(hotel, options);
    if (question.range === undefined) return [await machine.get(question)];
    return await machine.ask([question, ...others], rng.below(20));
  };
  if (way === "list") return void (await attempt(each, way, () => look(each)));
  let next: Question | undefined = questionOf(rng, expired !== undefined || rng.chance(600_000));
  for (let pages = 0; next !== undefined && pages < KEYS.length; pages += 1) {
    const questions: readonly [Question, ...Question[]] = [next, ...others];
    next = undefined;
    await attempt(each, `ask the ${way} ${JSON.stringify(questions)}`, async () => {
      const [question] = questions;
      const answers = await send(question);
      const { entries, next: after } = answers[0]?.page ?? {};
      if (after !== undefined)
        next = { ...question, range: { ...question.range, after }, last: entries?.at(-1) };
      const text = JSON.stringify(answers);
      if (text.includes(`"${expired}"`))
        return broken("no-expired-reads", `finds ${expired} after its lifetime`);
      return claims(`finds ${text}`, ({ rows }) =>
        answers.every(
          (answer, at) =>
            !answer || gives(rows, questions[at] as Question, answer, way === "table"),
        ),
      );
    });
    await pause(clock, rng.below(50));
  }
}

/** Asks for the state of the indexes. */
async function look({ store, options }: Visit): Promise<Step> {
  const listed = await store.listIndexes(options);
  return claims(`finds ${JSON.stringify(listed)}`, (state) =>
    deepEqual(listed.map(listingOf), state.listing),
  );
}

/** `indexes-get-ready`: each index gets ready or is dropped, and refuses writes only while the release in force or a ready instance has it. */
async function complete(process: Process): Promise<Step> {
  const { store, clock, timeoutMs } = process;
  const deadline = clock.now() + (2 * timeoutMs) / 3;
  const advance = async (): Promise<readonly IndexInfo[]> => {
    const all = await store.listIndexes();
    const releases = await store.listReleases();
    const added = releases
      .filter((each) => each.instances.some(({ state }) => state === "ready"))
      .flatMap(({ changes }) => changes.filter((text) => text.startsWith("adds")));
    let inForce: readonly IndexDefinition[] = [];
    await process.track("look at the log", async () =>
      says("has looked", (scene) => void (inForce = scene.checksOf(IndexChecks).inForce)),
    );
    const isStale = ({ name, isEnforced }: IndexInfo) =>
      isEnforced &&
      !added.some((text) => text.includes(`.${name} (`)) &&
      !inForce.some((each) => each.name === name);
    return all.filter((each) => each.state !== "ready" || isStale(each));
  };
  for (; ; await pause(clock, 250)) {
    const left = await advance().catch(ignoreFault);
    if (left?.length === 0) return says("has completed all indexes");
    if (clock.now() > deadline)
      return broken("indexes-get-ready", `still finds ${JSON.stringify(left)}`);
  }
}

/** Makes a call as an operation of its own, which also ends normally if the cluster rejects the call or does not answer. */
function attempt({ track, id }: Visit, text: string, call: () => Promise<Step>): Promise<Step> {
  return track(text, () =>
    call().catch((error: unknown) => {
      const { code, outcome } = error as Partial<RaftError>;
      if (UNEXPECTED.includes(code))
        return broken("no-uncaught-error", `fails with ${String(error)}`);
      const answer = `fails with ${code} (${outcome})`;
      if (outcome !== "rejected") return says(answer);
      return says(answer, (scene) => scene.checksOf(IndexChecks).onWritten(scene, id, true));
    }),
  );
}

function written(id: string): Step {
  return says("has written", (scene) => scene.checksOf(IndexChecks).onWritten(scene, id, false));
}

function claims(answer: string, isTrue: (state: State) => boolean): Step {
  return says(answer, (scene) => scene.checksOf(IndexChecks).onClaim(scene, isTrue));
}

/** Some fields are missing, `null` or too long. */
function guestOf(rng: Rng, id: string): Guest {
  const odd = [undefined, null, null, "x".repeat(256), "x".repeat(257)];
  const field = (name: string) => rng.pick(rng.chance(100_000) ? odd : (FIELDS[name] ?? []));
  return { id, card: field("card"), room: field("room"), bed: field("bed") };
}

function questionOf(rng: Rng, isRange: boolean): Question {
  const { name, fields } = rng.pick(
    INDEXES.filter(({ kind }) => kind !== (isRange ? "count" : "index")),
  );
  const equal = fields.map((field) => rng.pick(FIELDS[field] ?? []));
  if (!isRange) return { name, equal };
  const fixed = rng.pick([0, rng.below(fields.length + 1)]);
  const bounds = FIELDS[fields[fixed] ?? ""];
  const bound = () => (bounds !== undefined && rng.chance(250_000) ? rng.pick(bounds) : undefined);
  const order = { reverse: rng.chance(500_000), limit: rng.pick([1, 2, 3, 100]) };
  return { name, equal: equal.slice(0, fixed), range: { start: bound(), end: bound(), ...order } };
}
