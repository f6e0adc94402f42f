/**
 * The protocol that bootstraps a cluster. Members without a cluster send each other what is on their disks. Every step
 * follows from a member's own disk and the last state that it has received from each other member.
 *
 * ```
 *   blank --record on disk--> prepared --confirmed by all members, or another one is bootstrapped--> bootstrapped
 * ```
 *
 * The member whose name sorts first coordinates: it makes the bootstrap record, and bootstraps the cluster when every listed member has this
 * record on its disk. A member replaces its record only with a later record from the same coordinator and disk. A second cluster would
 * therefore need a new disk for every member. The list may lack later members, so a member also waits while it hears from any cluster.
 *
 * With the option `discover`, no operator can empty a disk, and each bootstrap can have another list and coordinator. So a member also replaces
 * its record with a later one that includes the old coordinator, or a majority of the old members. If that record becomes a cluster, all its
 * members have given up the old one. So the old cluster was never bootstrapped, or can never have a majority. A member remembers only its last
 * record. So a third list that lacks most of the first one can bootstrap a second cluster, as can a list that shares no member with it.
 *
 * Messages may be lost, repeated and late. Members send their state when it changes, and repeat it at intervals.
 */

import type { Configuration, Member, NodeId } from "./types.ts";

/** Maximum number of members in a list. */
export const MAX_LISTED_MEMBERS = 64;
/** Once this many states are known, those of members outside the list are ignored. */
const MAX_HEARD = 2 * MAX_LISTED_MEMBERS;
const MAX_NAME_LENGTH = 64;
const MAX_ID_LENGTH = 128;
const MAX_ADDRESS_LENGTH = 512;

/** The first configuration of a future cluster. It is on the disk of each member before the cluster is bootstrapped. */
export interface BootstrapRecord {
  /** A new random text for each record. */
  readonly clusterUid: string;
  /** Sequence number of this record, from 1. The coordinator increases it for each new record. */
  readonly attempt: number;
  /** All members, sorted by name. The first one is the coordinator. */
  readonly members: readonly Member[];
}

/** The state of a member, which it sends to the others. Everything in it is on its disk or in its options. */
export interface BootstrapState {
  readonly id: NodeId;
  /** The names in the member's list, sorted; empty if it was started to join a cluster. */
  readonly names: readonly string[];
  readonly record: BootstrapRecord | undefined;
  /** The uid of the member's cluster, or `""` if it does not belong to one. */
  readonly clusterUid: string;
}

/** One member's view of the bootstrap protocol: its own state, and the states that it has received from the other members. */
export interface Bootstrap {
  readonly own: BootstrapState;
  /** The address of each listed member, by name. */
  readonly addresses: ReadonlyMap<string, string>;
  /** The last state of each other listed member, and of other members that have a cluster, by name. */
  readonly heard: ReadonlyMap<string, BootstrapState>;
  /** Whether a record of another coordinator can replace a record. */
  readonly isRepeatable: boolean;
}

/** The next step of a member. */
export type BootstrapStep =
  /** Write this record to disk, replacing an earlier one, then call `recorded`. */
  | { readonly type: "record"; readonly record: BootstrapRecord }
  /** Pass this configuration to the core. The cluster is bootstrapped when the write with entry 1 is durable. */
  | { readonly type: "bootstrap"; readonly configuration: Configuration }
  | Waiting;

interface Waiting {
  readonly type: "wait";
  readonly reason:
    /** Members have not sent their state, or have not confirmed the record yet. */
    | "members"
    /** The lists of members differ. */
    | "lists"
    /** A cluster exists and must add this member. */
    | "admission"
    /** A member's disk has a bootstrap record from a coordinator whose disk has since been replaced. */
    | "coordinator";
  /** Explains to an operator what this member waits for, and what to do. */
  readonly text: string;
}

/** Returns the name in an id of the form `name/store`. */
export function nameOf(id: NodeId): string {
  return id.slice(0, id.lastIndexOf("/"));
}

/**
 * Starts the protocol. `addresses` has the address of each listed member, this one included, by name. It is empty if this
 * member never bootstraps a cluster but joins one. `record` is the record on its disk.
 */
export function startBootstrap(
  id: NodeId,
  addresses: ReadonlyMap<string, string>,
  record: BootstrapRecord | undefined,
  isRepeatable: boolean = false,
): Bootstrap {
  const names = [...addresses.keys()].toSorted();
  return { own: { id, names, record, clusterUid: "" }, addresses, heard: new Map(), isRepeatable };
}

/** Records another member's state. Ignores members that have no cluster and are not in the list, and states that exceed a limit. */
export function hear(bootstrap: Bootstrap, state: BootstrapState): Bootstrap {
  const name = nameOf(state.id);
  const { own, addresses, heard } = bootstrap;
  const isListed = name !== nameOf(own.id) && addresses.has(name);
  const mayBootstrap = addresses.size > 0 || (bootstrap.isRepeatable && own.record !== undefined);
  const objects = state.clusterUid !== "" && mayBootstrap && heard.size < MAX_HEARD;
  if (!(isListed || objects) || !isWithinLimits(state)) return bootstrap;
  return { ...bootstrap, heard: new Map(heard).set(name, state) };
}

/** Forgets the state of a member that no longer responds. */
export function forget(bootstrap: Bootstrap, name: string): Bootstrap {
  const heard = new Map(bootstrap.heard);
  heard.delete(name);
  return { ...bootstrap, heard };
}

/** Records that a record is on disk. */
export function recorded(bootstrap: Bootstrap, record: BootstrapRecord): Bootstrap {
  return { ...bootstrap, own: { ...bootstrap.own, record } };
}

/**
 * Returns the next step of a member without a cluster. The caller completes a step before it asks for another one.
 * `newUid` returns a random text for a new cluster. `announced` returns the address that a member has given for itself.
 */
export function nextStep(
  bootstrap: Bootstrap,
  newUid: () => string,
  announced: (id: NodeId) => string | undefined = () => undefined,
): BootstrapStep {
  const { own } = bootstrap;
  const heard = [...bootstrap.heard.values()];
  const bootstrapped = heard.filter(({ clusterUid }) => clusterUid !== "");
  const { record } = own;
  if (
    record !== undefined &&
    bootstrapped.some(({ clusterUid }) => clusterUid === record.clusterUid)
  ) {
    return { type: "bootstrap", configuration: configurationFrom(record) };
  }
  if (bootstrapped.length > 0 || own.names.length === 0) {
    const places = bootstrapped.map(
      ({ id }) => `${nameOf(id)} at ${announced(id) ?? bootstrap.addresses.get(nameOf(id))}`,
    );
    return waitForAdmission(own, places);
  }

  const offered = offeredBy(bootstrap.heard.get(own.names[0] ?? ""), own.id);
  if (offered !== undefined && mayReplace(bootstrap, own.record, offered)) {
    return { type: "record", record: offered };
  }
  return waitForAgreement(bootstrap) ?? coordinate(bootstrap, newUid);
}

/** Makes a record, or bootstraps the cluster if all members have confirmed it. Only the coordinator does this; the other members wait. */
function coordinate(bootstrap: Bootstrap, newUid: () => string): BootstrapStep {
  const { own, addresses, heard, isRepeatable } = bootstrap;
  const { record } = own;
  if (own.names[0] !== nameOf(own.id)) {
    return wait("members", `${own.names[0]} has not bootstrapped the cluster yet`);
  }
  const members = own.names.map((name) => ({
    id: heard.get(name)?.id ?? own.id,
    address: addresses.get(name) ?? "",
  }));
  const records = [own, ...(isRepeatable ? heard.values() : [])].flatMap(
    (each) => each.record ?? [],
  );
  const lastAttempt = Math.max(0, ...records.map(({ attempt }) => attempt));
  const isRival = (other: BootstrapRecord): boolean =>
    other.clusterUid !== record?.clusterUid && other.attempt >= (record?.attempt ?? 0);
  if (record === undefined || !isSame(record.members, members) || records.some(isRival)) {
    const attempt = lastAttempt + 1;
    return { type: "record", record: { clusterUid: newUid(), attempt, members } };
  }
  const missing = [...heard.values()].filter(
    (state) => state.record?.clusterUid !== record.clusterUid,
  );
  return missing.length === 0
    ? { type: "bootstrap", configuration: configurationFrom(record) }
    : wait("members", `${listOf(missing)} must confirm the members of the new cluster`);
}

/** Returns the reason why the members cannot bootstrap a cluster now, or `undefined` if all are up and agree. */
function waitForAgreement(bootstrap: Bootstrap): Waiting | undefined {
  const { own, addresses, heard } = bootstrap;
  const self = nameOf(own.id);
  const missing = own.names.filter((name) => name !== self && !heard.has(name));
  if (missing.length > 0) {
    const places = missing.map((name) => `${name} at ${addresses.get(name)}`).join(", ");
    return wait("members", `the first start needs all members: no answer yet from ${places}`);
  }
  const states = [own, ...heard.values()];
  const other = states.find(({ names }) => names.join() !== own.names.join());
  if (other !== undefined) {
    const list = other.names.length === 0 ? "joins a cluster" : `has ${other.names.join(", ")}`;
    return wait(
      "lists",
      `the lists of members differ: ${self} has ${own.names.join(", ")}, but ${nameOf(other.id)} ${list}; ` +
        (bootstrap.isRepeatable
          ? "send only one request at a time"
          : "start all members with the same list"),
    );
  }
  const coordinator = states.find(({ id }) => nameOf(id) === own.names[0])?.id;
  const foreign = states.filter(
    ({ record }) =>
      record !== undefined &&
      record.members[0]?.id !== coordinator &&
      !outweighs(bootstrap, states, record),
  );
  const ids = foreign[0]?.record?.members.map(({ id }) => id);
  if (ids === undefined) return undefined;
  const names = ids.map(nameOf).join(", ");
  if (bootstrap.isRepeatable) {
    const text = `${listOf(foreign)} had agreed to bootstrap a cluster of ${names}, most of which are missing`;
    return wait("coordinator", `${text}: start them, or replace ${listOf(foreign)}`);
  }
  if (names !== own.names.join(", ")) {
    // The members that are no longer in the list may have bootstrapped the cluster and have its data.
    const text = `${listOf(foreign)} had agreed to bootstrap a cluster of ${names}: start all members with that list`;
    return wait("lists", text);
  }
  return wait(
    "coordinator",
    `${listOf(foreign)} had agreed to bootstrap a cluster with ${ids[0]}, but the data of ${own.names[0]} is from ` +
      `${coordinator}; no member has any commands yet: stop ${names}, delete their data folders, and start them again`,
  );
}

/**
 * Returns the step that waits until an existing cluster adds this member. `places` has the names and addresses of that cluster's members.
 * Only the operator knows whether the cluster is still wanted.
 */
function waitForAdmission(own: BootstrapState, places: readonly string[]): Waiting {
  const name = nameOf(own.id);
  const [who, orElse] =
    places.length === 0
      ? ["", ""]
      : [
          `there is already a cluster with ${places.join(", ")}: `,
          "; if that is an old cluster that you no longer need, stop its processes",
        ];
  const blank =
    own.record === undefined
      ? ""
      : `empty the data folder of ${name}, which has no commands yet, then `;
  return wait(
    "admission",
    `${who}${blank}add ${name} to the cluster, or replace ${name} if it was a member and has lost its data${orElse}`,
  );
}

/** Returns the coordinator's bootstrap record, if the coordinator created that record and the record lists the member `own`. */
function offeredBy(
  coordinator: BootstrapState | undefined,
  own: NodeId,
): BootstrapRecord | undefined {
  const members = coordinator?.record?.members ?? [];
  const isOffer = members[0]?.id === coordinator?.id && members.some(({ id }) => id === own);
  return isOffer ? coordinator?.record : undefined;
}

/** Whether a member may replace its stored bootstrap record with `record`. This rule prevents a second cluster. */
function mayReplace(
  bootstrap: Bootstrap,
  old: BootstrapRecord | undefined,
  record: BootstrapRecord,
): boolean {
  if (old === undefined) return true;
  const hasSameCoordinator = old.members[0]?.id === record.members[0]?.id;
  return (
    record.attempt > old.attempt &&
    (hasSameCoordinator || outweighs(bootstrap, record.members, old))
  );
}

/** Whether the cluster of `old` can never work if all these members give up that record. */
function outweighs(
  { isRepeatable }: Bootstrap,
  members: readonly Pick<Member, "id">[],
  old: BootstrapRecord,
): boolean {
  const common = old.members.filter(({ id }) => members.some((each) => each.id === id));
  return isRepeatable && (common[0] === old.members[0] || 2 * common.length > old.members.length);
}

function isSame(a: readonly Member[], b: readonly Member[]): boolean {
  const isEqual = (member: Member, at: number): boolean =>
    member.id === b[at]?.id && member.address === b[at].address;
  return a.length === b.length && a.every(isEqual);
}

function configurationFrom({ clusterUid, members }: BootstrapRecord): Configuration {
  return { clusterUid, voters: members, votersOutgoing: [], learners: [] };
}

function isWithinLimits({ id, names, record, clusterUid }: BootstrapState): boolean {
  const members = record?.members ?? [];
  return (
    Math.max(names.length, members.length) <= MAX_LISTED_MEMBERS &&
    names.every((name) => name.length <= MAX_NAME_LENGTH) &&
    [id, clusterUid, record?.clusterUid ?? ""].every((text) => text.length <= MAX_ID_LENGTH) &&
    members.every((member) => member.id.length <= MAX_ID_LENGTH) &&
    members.every((member) => member.address.length <= MAX_ADDRESS_LENGTH)
  );
}

function listOf(states: readonly BootstrapState[]): string {
  return states.map(({ id }) => nameOf(id)).join(", ");
}

function wait(reason: Waiting["reason"], text: string): Waiting {
  return { type: "wait", reason, text };
}
