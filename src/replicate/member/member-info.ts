/**
 * The files that let the processes of one data folder find the running member. These files are not part of the member's data.
 *
 * ```
 * <folder>/flock          locked by the process that runs the member
 * <folder>/member         the info of the running member, as JSON. With that extension, watchers such as nodemon would take it for source
 * <folder>/alone          exists while the cluster that was bootstrapped here has never had another member, and has the last port of its member
 * ```
 */

import type { EventEmitter } from "node:events";
import { existsSync, readFileSync, statSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import type { Role, Term } from "../../core/types.ts";
import { messageOf, RaftError, type LeaderHint } from "../../raft/errors.ts";
import type { MemberStatus } from "../../raft/interfaces/members.ts";
import type { Logger } from "../../raft/interfaces/logger.ts";
import type { RaftNodeEvents } from "../../raft/node/events.ts";
import type { RaftNode } from "../../raft/node/node.ts";
import {
  createFolder,
  isGone,
  lockFolder,
  PRIVATE_FILE,
  rename,
  rm,
} from "../../raft/util/folders.ts";
import type { FileId } from "../../raft/util/folders.ts";
import { GUARD, hasData } from "./data-folder.ts";
import type { ServiceSettings } from "./options.ts";

export const INFO_FILE = "member";
export const ALONE = "alone";

/** Describes a running member. */
export interface MemberInfo {
  readonly id: string;
  readonly address: string;
  readonly role: Role;
  readonly term: Term;
  readonly leader: LeaderHint | undefined;
  readonly members: readonly MemberStatus[];
  /** The process that runs the member. */
  readonly pid: number;
}

/** A data folder that several processes may want. The one that holds its lock runs the member, and the others read its info. */
export class SharedFolder {
  readonly path: string;
  readonly #settings: ServiceSettings;
  /** The file that identifies the data of the member, once it has run in this process or another one. */
  #guard: FileId | undefined;

  constructor(settings: ServiceSettings) {
    this.path = settings.data;
    this.#settings = settings;
  }

  /**
   * Locks the folder, and returns the function that unlocks it. While another process holds it, tries again each time that `wait` returns
   * true. Rejects with `RAFT_CORRUPT` if the data was deleted or replaced. A member would then start empty, or from an old copy.
   */
  async lock(wait: () => Promise<boolean> | boolean): Promise<(() => void) | undefined> {
    const { path } = this;
    if (this.#guard === undefined) await createFolder(path);
    do {
      if (this.#guard !== undefined && (await isGone(join(path, GUARD), this.#guard))) {
        const text = `the data in ${path} was deleted, moved or replaced while the service was running`;
        throw new RaftError("RAFT_CORRUPT", text);
      }
      const unlock = lockFolder(path);
      if (unlock !== undefined) return unlock;
    } while (await wait());
    return undefined;
  }

  /** Records that the member runs, so that `lock` accepts no other data. */
  onRunning(): void {
    try {
      this.#guard ??= statSync(join(this.path, GUARD), { bigint: true });
    } catch {
      // The next call tries again.
    }
  }

  /** Reads the info of another process. Throws `RAFT_WRONG_CLUSTER` or `RAFT_WRONG_NODE` if that member does not fit the settings. */
  readMemberInfo(): MemberInfo | undefined {
    const info = readMemberInfo(this.path);
    // Until there is member info, the other process may still move an unused cluster aside.
    if (info === undefined) return undefined;
    if (this.#guard === undefined) assertSameKind(this.path, this.#settings);
    const { id = info.id } = this.#settings.member;
    if (id === info.id) return info;
    const text = `${this.path} is the folder of ${info.id}, which runs in another process: give ${id} its own, with data or QUORATE_DATA`;
    throw new RaftError("RAFT_WRONG_NODE", text);
  }

  removeMemberInfo(): Promise<void> {
    return rm(join(this.path, INFO_FILE), { force: true });
  }
}

/** Reads the file in which a running member describes itself. Returns `undefined` if it is missing. The file of a killed member stays. */
export function readMemberInfo(folder: string): MemberInfo | undefined {
  try {
    return JSON.parse(readFileSync(join(folder, INFO_FILE), "utf8")) as MemberInfo;
  } catch {
    return undefined;
  }
}

/** A running node with any state machine. */
export type ObservedNode = EventEmitter<RaftNodeEvents> &
  Pick<RaftNode, "id" | "status" | "failure">;

/** Logs the start, and later changes of the role and the leader. The member logs its own failure. */
export function logStart(
  member: ObservedNode,
  logger: Logger,
  address: string | undefined,
  data: string,
): void {
  logger.info(`listens on ${address}, data in ${data}`);
  member.on("role", ({ role, term }) => logger.info(`${role} in term ${term}`));
  member.on("leader", (leader) => {
    if (leader !== undefined && leader.id !== member.id) logger.info(`follows ${leader.id}`);
  });
}

/**
 * Writes the info now and after each change, with the additions of `complete`. Returns a function that ends this, and waits for the last write.
 * Call it before the folder is unlocked, because the last events of a member can come after its stop.
 */
export function keepMemberInfo(
  member: ObservedNode,
  { data, others }: ServiceSettings,
  logger: Logger,
  complete = (info: MemberInfo): MemberInfo => info,
): () => Promise<void> {
  let written = Promise.resolve();
  let newest: MemberInfo | undefined;
  const publish = (): void => {
    const { id, address, role, currentTerm: term, leaderHint: leader, members } = member.status();
    const info = complete({ id, address, role, term, leader, members, pid: process.pid });
    newest = info;
    written = written
      .then(() => (info === newest ? writeMemberInfo(data, info) : undefined))
      .catch((error: unknown) =>
        logger.warn(`other processes may not find this member: ${messageOf(error)}`),
      );
  };
  if (others.length === 0 && member.status().members.length <= 1)
    logger.info("is a cluster of one, because neither discover nor peers names another member");
  const events = ["role", "leader", "members"] as const;
  for (const event of events) member.on(event, publish);
  publish();
  return () => {
    for (const event of events) member.off(event, publish);
    return written;
  };
}

/** Replaces the member's info file atomically. */
async function writeMemberInfo(folder: string, info: MemberInfo): Promise<void> {
  const path = join(folder, INFO_FILE);
  await writeFile(`${path}.new`, JSON.stringify(info), { mode: PRIVATE_FILE });
  await rename(`${path}.new`, path);
  if (info.members.length > 1) await rm(join(folder, ALONE), { force: true });
}

export function isAlone(folder: string): boolean {
  return existsSync(join(folder, ALONE));
}

/**
 * Throws `RAFT_WRONG_CLUSTER` if the folder of a cluster of one is started with peers, or the folder of a larger cluster is started without
 * peers or an address. Otherwise three instances could run as three clusters unnoticed.
 */
export function assertSameKind(folder: string, { others, member }: ServiceSettings): void {
  if (!hasData(folder)) return;
  if (isAlone(folder) && others.length > 0) {
    throw new RaftError(
      "RAFT_WRONG_CLUSTER",
      `${folder} was bootstrapped as a cluster of one, so it cannot be started with peers or discover. If its data is not needed, delete the folder. ` +
        'To keep the data, start this instance with only itself in peers, or with only the option address, and add the other members with "quorate members add"',
    );
  }
  if (!isAlone(folder) && (member.address ?? member.discover) === undefined) {
    const text = `${folder} does not belong to a cluster of one: set discover, peers or the option address`;
    throw new RaftError("RAFT_WRONG_CLUSTER", text);
  }
}
