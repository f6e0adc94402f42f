/**
 * Explores the protocol that bootstraps a cluster (`src/core/bootstrap.ts`): every order of messages, writes, crashes, lost
 * disks and restarts with another list. Every state that a member has ever sent can arrive at any time and any number of
 * times.
 *
 * With the option `discover`, a member can change its list at any time, which clears its memory like a crash. So only the disks matter,
 * and a move is one write, after any list and any messages.
 */

import {
  forget,
  hear,
  nameOf,
  nextStep,
  recorded,
  startBootstrap,
  type Bootstrap,
  type BootstrapRecord,
  type BootstrapState,
  type BootstrapStep,
} from "../../../src/core/bootstrap.ts";
import { Violation } from "./violation.ts";

export interface BootstrapSetup {
  /**
   * The possible lists of each member, for example `["ab", "abc"]`. Each letter is the name of a member. A member starts
   * with its first list, and may have another one after a crash.
   */
  readonly lists: readonly (readonly string[])[];
  /** Maximum number of crashes of all members together. */
  readonly crashes: number;
  /** Maximum number of lost disks of all members together. */
  readonly wipes: number;
  /** Maximum number of records that one coordinator makes. */
  readonly attempts: number;
  /** Whether the members have the option `discover`. Each list is then that of a request to bootstrap, and crashes have no limit. */
  readonly discover?: boolean;
}

export interface BootstrapExploration {
  readonly states: number;
  /** Whether all states within the limits were explored. */
  readonly isWhole: boolean;
  /** The number of states in which all members belong to a cluster, or with `discover` as many as a list has. */
  readonly bootstrapped: number;
  /** The shortest path to a violation, one line per move. */
  readonly found: { readonly violation: Violation; readonly moves: readonly string[] } | undefined;
}

/** A member in memory and on disk. `bootstrap.own` is what is on disk. */
interface Store {
  readonly bootstrap: Bootstrap;
  /** The write that is in flight. */
  readonly writing: BootstrapStep | undefined;
}

interface World {
  readonly stores: readonly Store[];
  /** Every state that a member had on disk, and may have sent. */
  readonly sent: ReadonlySet<BootstrapState>;
  readonly crashes: number;
  readonly wipes: number;
}

interface Next {
  readonly move: string;
  readonly world: World;
}

const NAMES = "abcdefgh";
/** Maximum number of rounds in which all members hear from each other until nothing changes. */
const MAX_ROUNDS = 100;

/**
 * Explores all states of a setup, up to `maxStates`. Stops when a store belongs to two clusters. If members can get stuck,
 * the search goes on, because the same bug may also lead to two clusters.
 */
export function exploreBootstrap(
  setup: BootstrapSetup,
  maxStates = 5_000_000,
): BootstrapExploration {
  const worlds = new BootstrapWorlds(setup);
  const first = worlds.first();
  const known = new Set([worlds.keyOf(first)]);
  const parents = [0];
  const moves = [""];
  const sizes = setup.lists.flat().map(({ length }) => length);
  const needed = setup.discover === true ? Math.min(...sizes) : setup.lists.length;
  let bootstrapped = 0;
  let stuck: BootstrapExploration["found"];
  const end = (isWhole: boolean, found = stuck): BootstrapExploration => {
    return { states: known.size, isWhole, bootstrapped, found };
  };
  const foundAt = (number: number, violation: Violation): BootstrapExploration["found"] => {
    const path: string[] = [];
    for (let at = number; at > 0; at = parents[at] ?? 0) path.push(moves[at] ?? "");
    return { violation, moves: path.toReversed() };
  };
  let edge = [first];
  for (let number = 0; edge.length > 0;) {
    const next: World[] = [];
    for (const world of edge) {
      const split = worlds.findTwoClusters(world);
      if (split !== undefined) return end(false, foundAt(number, split));
      const reason = stuck === undefined ? worlds.findStuck(world) : undefined;
      if (reason !== undefined) stuck = foundAt(number, reason);
      if (world.stores.filter(isBootstrapped).length >= needed) bootstrapped += 1;
      if (known.size >= maxStates) return end(false);

      for (const { move, world: after } of worlds.after(world)) {
        const key = worlds.keyOf(after);
        if (known.has(key) || worlds.isBeyond(after)) continue;
        known.add(key);
        parents.push(number);
        moves.push(move);
        next.push(after);
      }
      number += 1;
    }
    edge = next;
  }
  return end(true);
}

/** Computes the moves of a setup. Equal stores and equal states are the same object, so that they are quick to compare. */
class BootstrapWorlds {
  readonly #setup: BootstrapSetup;
  readonly #stores = new Map<string, Store>();
  readonly #states = new Map<string, BootstrapState>();
  readonly #numbers = new Map<Store | BootstrapState, number>();
  /** The known outcomes of moves. The state of a received message stands for its delivery. */
  readonly #outcomes = new Map<Store, Map<string | BootstrapState, Store>>();
  /** The situations whose end was checked. */
  readonly #ended = new Set<string>();

  constructor(setup: BootstrapSetup) {
    this.#setup = setup;
  }

  first(): World {
    const { lists, crashes, wipes } = this.#setup;
    const stores = lists.map(([list = ""], slot) => this.#start(`${NAMES[slot]}/1`, list));
    return this.#withSent({ stores, sent: new Set(), crashes, wipes });
  }

  keyOf({ stores, sent, crashes, wipes }: World): string {
    const numberOf = (value: Store | BootstrapState): number => this.#numbers.get(value) ?? -1;
    const numbers = [...sent].map(numberOf).toSorted((a, b) => a - b);
    return [...stores.map(numberOf), "", ...numbers, "", crashes, wipes].join();
  }

  /** Whether a coordinator has made more records than the setup allows. */
  isBeyond({ stores }: Pick<World, "stores">): boolean {
    return stores.some(
      ({ writing }) => writing?.type === "record" && writing.record.attempt > this.#setup.attempts,
    );
  }

  *after(world: World): Generator<Next> {
    for (const [slot, store] of world.stores.entries()) {
      const name = NAMES[slot] ?? "";
      const next = (move: string, after: Store, cost?: "crashes" | "wipes"): Next => {
        const stores = world.stores.with(slot, after);
        const rest = cost === undefined ? {} : { [cost]: world[cost] - 1 };
        return { move, world: this.#withSent({ ...world, ...rest, stores }) };
      };
      if (world.wipes > 0) yield next(`${name} loses its disk`, this.#wiped(store), "wipes");
      if (this.#setup.discover === true) {
        for (const after of this.#writes(store, slot, world.sent))
          yield next(`${name} writes ${textOf(after.bootstrap.own)}`, after);
        continue;
      }
      for (const state of world.sent) {
        const after = this.#deliver(store, state);
        if (after !== store) yield next(`${name} receives ${textOf(state)}`, after);
      }
      if (store.writing !== undefined)
        yield next(`${name} has written its ${store.writing.type}`, this.#written(store));
      if (world.crashes === 0) continue;
      for (const list of this.#setup.lists[slot] ?? []) {
        yield next(`${name} restarts with ${list}`, this.#restarted(store, list), "crashes");
        if (store.writing === undefined) continue;
        const after = this.#restarted(this.#written(store), list);
        yield next(`${name} writes, and restarts with ${list}`, after, "crashes");
      }
    }
  }

  /** Returns the results of all writes that a member can make next, with any of its lists and after any of these messages. */
  #writes(store: Store, slot: number, sent: ReadonlySet<BootstrapState>): ReadonlySet<Store> {
    const lists = this.#setup.lists[slot] ?? [];
    const reached = new Set(lists.map((list) => this.#restarted(store, list)));
    const written = new Set<Store>();
    // The loop also visits the stores that it adds.
    for (const each of reached) {
      if (each.writing === undefined)
        for (const state of sent) reached.add(this.#deliver(each, state));
      else if (!this.isBeyond({ stores: [each] }))
        written.add(this.#restarted(this.#written(each), lists[0] ?? ""));
    }
    return written;
  }

  /**
   * Returns a violation if a store belongs to two clusters, even if one of them has lost its disks. With `discover`, a cluster counts only
   * while a majority of its members has not given up its record.
   */
  findTwoClusters({ sent }: World): Violation | undefined {
    // A disk's records have rising numbers, so its last one has the highest.
    const hasGivenUp = (id: string, { attempt }: BootstrapRecord): boolean =>
      [...sent].some((state) => state.id === id && (state.record?.attempt ?? 0) > attempt);
    const hasMajority = (record: BootstrapRecord): boolean =>
      2 * record.members.filter(({ id }) => !hasGivenUp(id, record)).length > record.members.length;
    const owners = new Map<string, string>();
    for (const { clusterUid, record } of sent) {
      if (clusterUid === "" || record === undefined) continue;
      if (this.#setup.discover === true && !hasMajority(record)) continue;
      for (const { id } of record.members) {
        const other = owners.get(id) ?? clusterUid;
        if (other !== clusterUid)
          return new Violation(
            "one-cluster",
            `${id} is in two clusters: ${other} and ${clusterUid}`,
          );
        owners.set(id, clusterUid);
      }
    }
    return undefined;
  }

  /**
   * Lets all members receive each other's current state until nothing changes. Returns a violation if a member then still
   * waits without a good reason. With `discover`, does so for each list, as if the other members were lost.
   */
  findStuck({ stores }: World): Violation | undefined {
    if (this.#setup.discover !== true) return this.#findStuck(stores);
    for (const list of new Set(this.#setup.lists.flat())) {
      const invited = stores.filter((_, slot) => list.includes(NAMES[slot] ?? ""));
      const violation = this.#findStuck(invited.map((store) => this.#restarted(store, list)));
      if (violation !== undefined) return violation;
    }
    return undefined;
  }

  #findStuck(first: readonly Store[]): Violation | undefined {
    let stores = first;
    for (let round = 0; round < MAX_ROUNDS; round += 1) {
      const key = stores.map((store) => this.#numbers.get(store)).join();
      if (this.#ended.has(key)) return undefined;
      this.#ended.add(key);
      const before = stores;
      stores = stores.map((store) => {
        let after = store;
        for (const { bootstrap } of before) after = this.#deliver(after, bootstrap.own);
        return after.writing === undefined ? after : this.#written(after);
      });
      if (stores.some((store, slot) => store !== before[slot])) continue;
      return this.#setup.discover === true ? findUnbootstrapped(stores) : this.#findWaiting(stores);
    }
    return new Violation("leader-elected", "the members exchange records endlessly");
  }

  #findWaiting(stores: readonly Store[]): Violation | undefined {
    const { lists } = this.#setup;
    const isSameList = new Set(lists.flat()).size === 1;
    for (const { bootstrap } of stores) {
      const { own } = bootstrap;
      const step = nextStep(bootstrap, () => "");
      if (own.clusterUid !== "") continue;
      if (step.type !== "wait") return new Violation("leader-elected", `${own.id} does not go on`);

      const clusters = stores.filter(isBootstrapped).map((store) => store.bootstrap.own.record);
      const isMember = clusters.some((record) => record?.members.some(({ id }) => id === own.id));
      const coordinator = stores.find((store) => nameOf(store.bootstrap.own.id) === own.names[0]);
      const isGood: Record<typeof step.reason, boolean> = {
        members: !isSameList,
        lists: !isSameList,
        admission: clusters.length > 0 && !isMember,
        coordinator: !isSameList || coordinator?.bootstrap.own.id.endsWith("/1") === false,
      };
      if (!isGood[step.reason])
        return new Violation("leader-elected", `${own.id} waits forever: ${step.text}`);
    }
    return undefined;
  }

  #start(id: string, list: string, old?: BootstrapState): Store {
    const addresses = new Map(list.split("").map((name) => [name, `${name}:1`]));
    const bootstrap = startBootstrap(id, addresses, old?.record, this.#setup.discover);
    const own = { ...bootstrap.own, clusterUid: old?.clusterUid ?? "" };
    return this.#settle({ bootstrap: { ...bootstrap, own }, writing: undefined });
  }

  #restarted(store: Store, list: string): Store {
    const { own } = store.bootstrap;
    return this.#outcome(store, `restart ${list}`, () => this.#start(own.id, list, own));
  }

  #wiped(store: Store): Store {
    const { id, names } = store.bootstrap.own;
    const disk = Number(id.slice(id.indexOf("/") + 1)) + 1;
    return this.#outcome(store, "wipe", () => this.#start(`${nameOf(id)}/${disk}`, names.join("")));
  }

  #deliver(store: Store, state: BootstrapState): Store {
    if (isBootstrapped(store)) return store;
    return this.#outcome(store, state, () => {
      // A member's own state stands for the timeout after which it forgets a former disk of its name.
      const isOwn = state.id === store.bootstrap.own.id;
      const bootstrap = isOwn
        ? forget(store.bootstrap, nameOf(state.id))
        : hear(store.bootstrap, state);
      return this.#settle({ ...store, bootstrap });
    });
  }

  #written(store: Store): Store {
    const { bootstrap, writing } = store;
    return this.#outcome(store, "write", () => {
      if (writing?.type === "record")
        return this.#settle({ bootstrap: recorded(bootstrap, writing.record), writing: undefined });
      // A bootstrapped member needs no states of other members.
      const own = { ...bootstrap.own, clusterUid: bootstrap.own.record?.clusterUid ?? "" };
      return this.#settle({
        bootstrap: { ...bootstrap, own, heard: new Map() },
        writing: undefined,
      });
    });
  }

  #outcome(store: Store, move: string | BootstrapState, compute: () => Store): Store {
    const known = this.#outcomes.get(store) ?? new Map<string | BootstrapState, Store>();
    this.#outcomes.set(store, known);
    const outcome = known.get(move) ?? compute();
    known.set(move, outcome);
    return outcome;
  }

  /** Starts the next write if none is in flight. */
  #settle(store: Store): Store {
    if (isBootstrapped(store) || store.writing !== undefined) return this.#intern(store);
    const { own } = store.bootstrap;
    const attempt = (own.record?.attempt ?? 0) + 1;
    const step = nextStep(store.bootstrap, () => `${own.id}#${attempt}`);
    return this.#intern(step.type === "wait" ? store : { ...store, writing: step });
  }

  #withSent(world: World): World {
    const { discover = false, lists } = this.#setup;
    const senders = world.stores.flatMap((store, slot) =>
      discover ? (lists[slot] ?? []).map((list) => this.#restarted(store, list)) : store,
    );
    const states = senders.map(({ bootstrap }) => bootstrap.own);
    if (states.every((state) => world.sent.has(state))) return world;
    return { ...world, sent: new Set([...world.sent, ...states]) };
  }

  #intern({ bootstrap, writing }: Store): Store {
    const own = this.#unique(this.#states, bootstrap.own);
    const heard = [...bootstrap.heard].toSorted(([a], [b]) => (a < b ? -1 : 1));
    const key = [own, ...heard.map(([, state]) => state)].map((each) => this.#numbers.get(each));
    const store = { bootstrap: { ...bootstrap, own }, writing };
    return this.#unique(this.#stores, store, `${key.join()} ${JSON.stringify(writing)}`);
  }

  #unique<T extends Store | BootstrapState>(
    all: Map<string, T>,
    value: T,
    key: string = JSON.stringify(value),
  ): T {
    const known = all.get(key);
    if (known !== undefined) return known;
    all.set(key, value);
    this.#numbers.set(value, this.#numbers.size);
    return value;
  }
}

/** A request must bootstrap a cluster, unless there is one, or a member has a record whose coordinator and most of whose members are missing. */
function findUnbootstrapped(stores: readonly Store[]): Violation | undefined {
  const states = stores.map(({ bootstrap }) => bootstrap.own);
  const isStranded = ({ record }: BootstrapState): boolean => {
    const areThere = record?.members.map(({ id }) => states.some((each) => each.id === id));
    return areThere?.[0] === false && 2 * areThere.filter(Boolean).length <= areThere.length;
  };
  if (stores.some(isBootstrapped) || states.some(isStranded)) return undefined;
  return new Violation(
    "discovery-settles",
    `no cluster is bootstrapped by ${states.map(textOf).join(", ")}`,
  );
}

function isBootstrapped({ bootstrap }: Store): boolean {
  return bootstrap.own.clusterUid !== "";
}

function textOf({ id, names, record, clusterUid }: BootstrapState): string {
  const list = `${id} with ${names.join("")}`;
  if (clusterUid !== "") return `${list}: bootstrapped ${clusterUid}`;
  return record === undefined ? `${list}: blank` : `${list}: prepared for ${record.clusterUid}`;
}
