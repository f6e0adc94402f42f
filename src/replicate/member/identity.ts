/**
 * Chooses the name and the address of a member if its options lack them. That is the case with `discover`, where all instances have the same
 * options, and for the address of a cluster of one.
 */

import { once } from "node:events";
import { existsSync } from "node:fs";
import { readFile, writeFile } from "node:fs/promises";
import { createServer, type AddressInfo } from "node:net";
import { join } from "node:path";
import { hostname, networkInterfaces } from "node:os";
import { rejection, type RaftError } from "../../raft/errors.ts";
import { systemClock } from "../../raft/interfaces/clock.ts";
import { readOnlyFolder } from "../../raft/storage/log/file-folder.ts";
import { LogInspection } from "../../raft/storage/log/inspection.ts";
import { addressesOf } from "../../raft/transport/host-names.ts";
import { formatAddress, parseAddress } from "../../raft/util/address.ts";
import { randomHex, systemRandom } from "../../raft/util/random.ts";
import { pause } from "../../raft/util/scope.ts";
import { hasData } from "./data-folder.ts";
import { ALONE } from "./member-info.ts";
import type { ServiceSettings } from "./options.ts";

/** Maximum time in milliseconds to wait for the name server. */
const LOOK_UP_MS = 2000;

/** Addresses that only reach the same link. */
const LINK_LOCAL = /^(?:fe80:|169\.254\.)/i;

/**
 * Completes the options of a member. Its name is the one in the data folder, or else the host name with a random suffix. `onNamed` gets the
 * name before the address is looked up. Rejects like `addressFor`.
 */
export async function withIdentity(
  member: ServiceSettings["member"],
  data: string,
  onNamed: (id: string) => void,
) {
  const id =
    member.id ?? (await storedIn(data))?.name ?? hostPrefix() + randomHex(systemRandom).slice(0, 6);
  onNamed(id);
  const { discover, address = discover && (await addressFor(discover)) } = member;
  return { ...member, id, address };
}

/** Keeps a name that 0.4.0 has stored with the quotes or the carriage return of its variable. */
export async function withStoredName(settings: ServiceSettings): Promise<ServiceSettings> {
  const { data, member, typedId } = settings;
  if (typedId === undefined || (await storedIn(data))?.name !== typedId) return settings;
  const members = member.members?.map((each) =>
    each.id === member.id ? { ...each, id: typedId } : each,
  );
  return { ...settings, member: { ...member, id: typedId, ...(members && { members }) } };
}

/** Returns whether the data was created on another host and never used. That happens if the service ran during the build of an image. */
export async function isFromBuild(data: string): Promise<boolean> {
  const stored = await storedIn(data);
  return stored !== undefined && stored.isBlank && !stored.name.startsWith(hostPrefix());
}

/** Returns the error for a cluster of one whose own storage is empty, if its data folder has a log that may be of the same state machine. */
export async function refusalToLeave(
  { data, others }: ServiceSettings,
  stateMachine: string,
): Promise<RaftError | undefined> {
  if (others.length > 0 || !existsSync(join(data, "log"))) return undefined;
  // Read without the lock, because a member of another state machine may be running in this folder.
  const stored = await storedIn(data, { locks: false });
  if (stored && (stored.isBlank || stored.stateMachine !== stateMachine)) return undefined;
  const text = `the storage is empty, but ${data} has a log. To keep its data, follow "Move to another storage" in the guide storage-and-transport. To start empty, move that folder away`;
  return rejection("RAFT_CHANGE_UNSAFE", text);
}

/**
 * Returns the address of this host to which `discover` leads, or else its only external one. A name server may list an instance only some
 * time after its start. Rejects with `RAFT_INVALID_OPTION` if the choice is not clear.
 */
export async function addressFor(discover: string | readonly string[]): Promise<string> {
  const given = [discover].flat().map((each) => parseAddress(each));
  const done = new AbortController();
  const late = pause(systemClock, LOOK_UP_MS, done.signal).then(() => []);
  const lists = given.map(async ({ host, port }) => {
    const found = await Promise.race([addressesOf(host, systemClock).catch(() => []), late]);
    return found.map(({ address, family }) => ({ host: address, port, family }));
  });
  const found = (await Promise.all(lists)).flat();
  done.abort();
  const own = Object.values(networkInterfaces()).flatMap((list = []) => list);
  const mine = found.filter(({ host }) => own.some(({ address }) => address === host));
  // All instances should choose the same family, also those that start before the name has any records.
  const records = mine.length > 0 ? mine : found;
  const family = records.length > 0 && records.every((each) => each.family === 6) ? 6 : 4;
  const listed = mine.filter((each) => each.family === family);
  const external = own
    .filter(
      (each) => !each.internal && each.family === `IPv${family}` && !LINK_LOCAL.test(each.address),
    )
    .flatMap(({ address: host }) => given.map(({ port }) => ({ host, port })));
  const [only, ...others] = new Set((listed.length > 0 ? listed : external).map(formatAddress));
  if (only !== undefined && others.length === 0) return only;
  const problem = only === undefined ? "has no address" : `has ${[only, ...others].join(" and ")}`;
  const text = `this host ${problem} for ${[discover].flat().join()}: set the address at which the other instances reach this one`;
  throw rejection("RAFT_INVALID_OPTION", text);
}

/** Returns the options of the member. A cluster of one gets its list of members, and a port, which the folder `data` remembers. */
export async function withOwnAddress(
  { member, others }: ServiceSettings,
  data: string | undefined,
): Promise<ServiceSettings["member"]> {
  if (others.length > 0) return member;
  const { id = "", address = await addressAlone(data), members = [{ id, address }] } = member;
  return { ...member, address, members };
}

/** Returns an address for a cluster of one. Reuses the last port if it is free, so that a tool such as the dashboard survives a restart. */
async function addressAlone(data: string | undefined): Promise<string> {
  if (data === undefined) return `127.0.0.1:${await freePort(0)}`;
  const file = join(data, ALONE);
  const last = Number(await readFile(file, "utf8"));
  const port = await freePort(last).catch(() => freePort(0));
  // The disk may be full.
  if (port !== last) await writeFile(file, String(port)).catch(() => undefined);
  return `127.0.0.1:${port}`;
}

/**
 * Finds a free port, because a member must know its address before it listens. If another program takes the port first, `embed` starts
 * again, and `replicate` rejects with `RAFT_ADDRESS_IN_USE`.
 */
async function freePort(wanted: number): Promise<number> {
  // Without `exclusive`, all workers of `node:cluster` would get the same port, and their primary would hold it.
  const server = createServer().listen({ host: "127.0.0.1", port: wanted, exclusive: true });
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  await once(server.close(), "close");
  return port;
}

function hostPrefix(): string {
  return `${hostname()
    .replace(/\..*/, "")
    .replaceAll(/[^\w-]/g, "")
    .slice(0, 56)}-`;
}

/** Reads the name of the member in a folder, and whether its log is blank. Errors are ignored here, because the start reports them. */
async function storedIn(data: string, { locks = true } = {}) {
  using folder = readOnlyFolder(data);
  try {
    if (!hasData(data)) return undefined;
    if (locks) await folder.open();
    const log = new LogInspection(folder);
    await log.read();
    const { lastIndex, bootstrap } = log.state;
    const isBlank = lastIndex === 0 && bootstrap === undefined && log.damage.length === 0;
    return log.header.name === "" ? undefined : { ...log.header, isBlank };
  } catch {
    return undefined;
  }
}
