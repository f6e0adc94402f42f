/** Runs an embedded member in its own thread or the service's thread: chooses a port, and writes the note file. */

import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { readFile, writeFile } from "node:fs/promises";
import { createServer } from "node:net";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { messageOf, storageFailure } from "../../raft/errors.ts";
import { systemClock } from "../../raft/interfaces/clock.ts";
import type { Logger } from "../../raft/interfaces/logger.ts";
import { TcpTransport } from "../../raft/transport/tcp.ts";
import type { MemberCredentials } from "../../raft/transport/authentication.ts";
import { Scope } from "../../raft/util/scope.ts";
import { prepareFolder } from "./prepare-folder.ts";
import { HealthServer } from "./health-server.ts";
import { runMember } from "./member.ts";
import type { Member } from "./member.ts";
import { ALONE, fingerprintOf, writeNote } from "./notes.ts";
import type { Note } from "./notes.ts";
import type { Settings } from "./options.ts";

export type Renew = (credentials: MemberCredentials) => void | Promise<void>;

/** The signal, logger and callbacks that the service provides to its embedded member. */
export interface Service {
  /** Aborts when the member must stop. */
  readonly signal: AbortSignal;
  readonly logger: Logger;
  /** Gets the id of the member before its start. */
  readonly onNamed: (id: string) => void;
  /** Called when the member has started, and after each change of its role, its leader or the members. */
  readonly onNote: (note: Note) => void;
  /** Receives a function that passes new, validated credentials to the running member. Called before the first `await` of each start. */
  readonly onRenewable: (renew: Renew) => void;
}

/** Runs an embedded member until it is stopped. Rejects with the error that stopped it. */
export async function serve(
  settings: Settings,
  { signal, logger, onNamed, onNote, onRenewable }: Service,
): Promise<void> {
  const { data, member: options, tcp } = settings;
  const transport = new TcpTransport(tcp);
  onRenewable((credentials) => transport.setCredentials(credentials));
  await prepareFolder(data, settings, logger).catch((error: unknown) => {
    throw storageFailure(error, `cannot run the member of ${data}`);
  });
  const isAlone = settings.others.length === 0;
  const own = options.address ?? (isAlone ? await addressAlone(data) : undefined);
  const origin = { pid: process.pid, machines: fingerprintOf(settings.machines) };
  const members =
    options.members ?? (isAlone ? [{ id: options.id ?? "", address: own ?? "" }] : undefined);
  const path = `/${randomUUID()}`;
  const server = await HealthServer.listen("127.0.0.1:0", path);
  const health = `http://127.0.0.1:${server.port}${path}`;
  const running = new Scope(systemClock, signal);
  let written = Promise.resolve();
  let newest: Note | undefined;

  const publish = (member: Member): void => {
    const {
      id,
      address,
      role,
      currentTerm: term,
      leaderHint: leader,
      members: list,
    } = member.status();
    const note = { id, address, health, role, term, leader, members: list, ...origin };
    onNote(note);
    newest = note;
    written = written
      .then(() => (note === newest ? writeNote(data, note) : undefined))
      .catch((error: unknown) =>
        logger.warn(`other processes may not find this member: ${messageOf(error)}`),
      );
  };
  const onStarted = (member: Member, code: Partial<Note>): void => {
    Object.assign(origin, code);
    if (isAlone && member.status().members.length <= 1)
      logger.info("is a cluster of one, because neither discover nor peers names another member");
    for (const event of ["role", "leader", "members"] as const)
      member.on(event, () => publish(member));
    publish(member);
  };
  try {
    await runMember(
      { ...settings, member: { ...options, address: own, members } },
      {
        transport,
        listen: tcp.listen,
        stopping: running.ended(),
        logger,
        health: server,
        onNamed,
        onStarted,
      },
    );
  } finally {
    running.end();
    running.dispose();
    server.close();
    await written;
  }
}

/** Returns an address for a cluster of one. Reuses the last port if it is free, so that a tool such as the dashboard survives a restart. */
async function addressAlone(data: string): Promise<string> {
  const file = join(data, ALONE);
  const last = Number(await readFile(file, "utf8"));
  const port = await freePort(last).catch(() => freePort(0));
  // The disk may be full.
  if (port !== last) await writeFile(file, String(port)).catch(() => undefined);
  return `127.0.0.1:${port}`;
}

/**
 * Finds a free port, because a member must know its address before it listens. If another program takes the port first, the start is
 * retried.
 */
async function freePort(wanted: number): Promise<number> {
  // Without `exclusive`, all workers of `node:cluster` would get the same port, and their primary would hold it.
  const server = createServer().listen({ host: "127.0.0.1", port: wanted, exclusive: true });
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  await once(server.close(), "close");
  return port;
}
