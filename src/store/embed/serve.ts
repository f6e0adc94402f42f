/** Runs an embedded member, in its thread or in that of the service: chooses its port, publishes its note, and asks to be added. */

import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { readFile, writeFile } from "node:fs/promises";
import { createServer } from "node:net";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { messageOf, storageFailure } from "../../raft/errors.ts";
import { systemClock } from "../../raft/interfaces/clock.ts";
import type { Logger } from "../../raft/interfaces/logger.ts";
import type { ClientLink, Transport } from "../../raft/interfaces/transport.ts";
import type { NodeStatus } from "../../raft/node/status.ts";
import { KvClient } from "../client/client.ts";
import { TcpClientLink } from "../../raft/transport/tcp-client.ts";
import { TcpTransport } from "../../raft/transport/tcp.ts";
import type { MemberCredentials } from "../../raft/transport/authentication.ts";
import { Scope } from "../../raft/util/scope.ts";
import { prepareFolder } from "./founding.ts";
import { HealthServer } from "./health-server.ts";
import { runMember } from "./member.ts";
import type { Member } from "./member.ts";
import { ALONE, fingerprintOf, writeNote } from "./notes.ts";
import type { Note } from "./notes.ts";
import type { Settings } from "./options.ts";

/** Time in milliseconds between two requests to be added. */
const JOIN_PAUSE_MS = 1000;

export type Renew = (credentials: MemberCredentials) => void | Promise<void>;

/** The connections of an embedded member with the service. */
export interface Service {
  /** Aborts when the member must stop. */
  readonly signal: AbortSignal;
  readonly logger: Logger;
  /** Called when the member has started, and after each change of its role, its leader or the members. */
  readonly onNote: (note: Note) => void;
  /** Receives the function that passes valid new credentials to this start of the member. It is called before the first wait. */
  readonly onRenewable: (renew: Renew) => void;
}

/** Resolves when the member was stopped. Rejects with the error that stopped it. */
export async function serve(
  settings: Settings,
  { signal, logger, onNote, onRenewable }: Service,
): Promise<void> {
  const { transport, link } = networkOf(settings, onRenewable);
  const { data, member: options, tcp } = settings;
  if (typeof data === "string") {
    await prepareFolder(data, settings, logger).catch((error: unknown) => {
      throw storageFailure(error, `cannot run the member of ${data}`);
    });
  }
  const { id, address = await addressAlone(data) } = options;
  const origin = { pid: process.pid, machines: fingerprintOf(settings.machines) };
  const members = options.members ?? (options.join ? undefined : [{ id, address }]);
  const path = `/${randomUUID()}`;
  const server = await HealthServer.listen("127.0.0.1:0", path);
  const health = `http://127.0.0.1:${server.port}${path}`;
  const running = new Scope(systemClock, signal);
  let written = Promise.resolve();
  let newest: Note | undefined;

  const publish = (member: Member): void => {
    const { role, currentTerm: term, leaderHint: leader, members: list } = member.status();
    const note = { id, address, health, role, term, leader, members: list, ...origin };
    onNote(note);
    newest = note;
    if (typeof data !== "string") return;
    written = written
      .then(() => (note === newest ? writeNote(data, note, settings) : undefined))
      .catch((error: unknown) =>
        logger.warn(`other processes may not find this member: ${messageOf(error)}`),
      );
  };
  const onStarted = (member: Member): void => {
    if (settings.others.length === 0 && member.status().members.length <= 1)
      logger.info(
        "is a cluster of one, because neither peers nor QUORATE_PEERS names another member",
      );
    for (const event of ["role", "leader", "members"] as const)
      member.on(event, () => publish(member));
    publish(member);
    if (settings.asksToJoin)
      void askToJoin(member, { endpoints: settings.others, link }, running, logger);
  };
  try {
    await runMember(
      { ...settings, member: { ...options, address, members } },
      {
        transport,
        listen: tcp.listen,
        stopping: running.ended(),
        logger,
        health: server,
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

/** Returns the transport, and the link with which the member asks to be added. */
function networkOf(
  { tcp, transport: own, link: shared, member }: Settings,
  onRenewable: Service["onRenewable"],
): { readonly transport: Transport; readonly link: ClientLink } {
  if (own !== undefined && shared !== undefined) {
    // The client of the service has the same link, and closes it.
    const link = { connect: shared.connect.bind(shared), close: () => Promise.resolve() };
    return { transport: own, link };
  }
  const link = new TcpClientLink({ secret: tcp.secret, tls: tcp.tls, clusterId: member.clusterId });
  const transport = new TcpTransport(tcp);
  onRenewable((credentials) => {
    transport.setCredentials(credentials);
    link.setCredentials({ secret: credentials.secret, tls: credentials.tls });
  });
  return { transport, link };
}

/** Returns an address for a cluster of one. It keeps its last port if that is free, so that a tool such as the dashboard survives a restart. */
async function addressAlone(data: Settings["data"]): Promise<string> {
  if (typeof data !== "string") return `127.0.0.1:${await freePort(0)}`;
  const file = join(data, ALONE);
  const last = Number(await readFile(file, "utf8"));
  const port = await freePort(last).catch(() => freePort(0));
  // The disk may be full.
  if (port !== last) await writeFile(file, String(port)).catch(() => undefined);
  return `127.0.0.1:${port}`;
}

/** A member must know its address before it listens. If another program takes the port in between, the start is repeated. */
async function freePort(wanted: number): Promise<number> {
  // Without `exclusive`, all workers of `node:cluster` would get the same port, and their primary would hold it.
  const server = createServer().listen({ host: "127.0.0.1", port: wanted, exclusive: true });
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  await once(server.close(), "close");
  return port;
}

/**
 * Asks the peers to add the member, until it is a voter. That can also happen because the peers found a cluster together with it. If the leader
 * cancels the addition, the member's own log may still list it, so the leader's list decides.
 */
async function askToJoin(
  member: Member,
  cluster: { readonly endpoints: readonly string[]; readonly link: ClientLink },
  running: Scope,
  logger: Logger,
): Promise<void> {
  const { id, address } = member.status();
  const selfIn = ({ members }: Pick<NodeStatus, "members">) =>
    members.find((each) => each.id === id);
  const client = KvClient.connect(cluster);
  const options = { signal: running.signal };
  let problem = "";
  const isOutside = async (): Promise<boolean> => {
    const own = member.status();
    if (selfIn(own) !== undefined && own.waitingFor === undefined) return false;
    const listed = selfIn(await client.waitForLeader(options));
    // The leader may list another disk of this name.
    return listed === undefined || selfIn(member.status()) === undefined;
  };
  while (!running.hasEnded && selfIn(member.status())?.learner !== false) {
    try {
      if (await isOutside()) await client.changeMembers({ add: [{ id, address }] }, options);
    } catch (error) {
      if (!running.hasEnded && messageOf(error) !== problem)
        logger.warn(`has not been added to the cluster yet: ${messageOf(error)}`);
      problem = messageOf(error);
    }
    await running.sleep(JOIN_PAUSE_MS);
  }
  await client.close();
}
