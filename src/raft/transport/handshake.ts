/**
 * The handshake: the side that dials introduces itself, and the other side accepts it and introduces itself as well, or
 * refuses. A member that dials then closes the connection if it refuses the other member.
 *
 * ```
 * member   ["peer", magic, version, cluster, expected name, ...identity] -->
 * question ["identify", magic, version, cluster]                         -->
 * client   ["client", magic, version, cluster or "", process, relayTo?]  -->
 * relay    ["relay", magic, version, cluster, own name, ...client]       -->
 *                                   <-- ["welcome", ...identity]   or   ["refused", code, reason]
 * ```
 *
 * A client can name the member to which it wants to be passed on. The member then dials that one as a relay, and describes the client.
 *
 * Later versions can add fields to an identity. Members ignore fields that they do not know.
 *
 * The frames are JSON, unlike all later ones: code that reads the bytes of unknown senders should be small, strict about
 * UTF-8, and unable to allocate more memory than it has received.
 */

import { randomUUID } from "node:crypto";
import { memberAddress, memberId } from "../codec/log-entries.ts";
import { anyText, fields, pack, refined, unpackChecked } from "../codec/rules.ts";
import { isRaftError, messageOf, RaftError } from "../errors.ts";
import type { Caller, PeerIdentity, PeerRefusal } from "../interfaces/transport.ts";
import type { TransportContext, TransportHandler } from "../interfaces/transport.ts";
import { integer, optional } from "../util/check-options.ts";
import { version as packageVersion } from "../util/environment.ts";
import { frameOf, type Frame } from "./frame.ts";
import { KEEP_ALIVE_MS, type FrameSocket } from "./frame-socket.ts";
import { WIRE_VERSION } from "./messages.ts";
import type { Dial } from "./dial.ts";
import type { LogOnce } from "../util/logging.ts";
import { nameIn, wrongCluster } from "../util/address.ts";
import { wrongNode, type Security } from "./authentication.ts";
import type { Origin } from "./tcp-server.ts";

const MAGIC = "quorate";

/** A positive integer, sent as a text like all fields of a handshake. */
const digits = Object.assign(integer(1), { pack: String, unpack: Number });

const IDENTITY = {
  name: anyText,
  // The id and the address have strict rules, because a leader writes them to its log.
  nodeId: memberId,
  clusterUid: anyText,
  address: memberAddress,
  formatVersion: digits,
  /** Interval between keep-alive frames. */
  keepAliveMs: digits,
  stateMachine: anyText,
  /** Random id that the transport creates when it starts. Peers use it to tell apart two processes with the same node id. */
  run: anyText,
  revision: optional(digits),
};

// The certificate proves only the name. Without this check, a member could act as a store of another member.
const identityRule = refined(fields(IDENTITY), ({ name, nodeId }) =>
  name !== "" && nameIn(nodeId) === name && nodeId !== name
    ? undefined
    : "nodeId must consist of the name and a storage id",
);

/** Random id of this process, by which a member recognizes the connections of one client. */
let processId: string | undefined;

/** The parts of a started `TcpTransport` that its connections use. */
export interface TcpContext extends TransportContext {
  readonly handler: TransportHandler;
  readonly dial?: Dial | undefined;
  readonly security: Security;
  readonly log: LogOnce;
  /** Random id of this start of the member. */
  readonly run: string;
}

/** A member that has introduced itself. */
export interface Introduced {
  readonly type: "peer";
  readonly peer: PeerIdentity;
  /** Interval at which the member sends keep-alive frames, in milliseconds. */
  readonly keepAliveMs: number;
  /** Random id that the member has chosen at its current start. */
  readonly run: string;
}

/** The result of a handshake between members. If the connection is lost instead, the functions below reject. */
export type PeerResult = Introduced | Refused;

/** The result of answering a handshake. The type `answered` means that the other side only asked for this member's identity. */
export type HandshakeResult = PeerResult | AcceptedClient | { readonly type: "answered" };

/** A client, which has dialled this member itself or through a relay. */
export interface AcceptedClient extends Origin {
  readonly type: "client";
  readonly caller: Caller;
  readonly relayTo?: string | undefined;
  /** The client's address for log messages, if it differs from the socket's address. */
  readonly remote?: string;
}

/** The result of a handshake in which one side has refused the other. The connection is still open, so that the refusal can be sent. */
export interface Refused {
  readonly type: "refused";
  /** Name of the other side, as far as it is known. */
  readonly name: string;
  /** Text for the log. */
  readonly problem: string;
  /** The refusal that the other side has sent, or `undefined` if this member is the side that refused. */
  readonly refusal: PeerRefusal | undefined;
}

/**
 * Answers the handshake of a member or a client. For an accepted client, the caller must still send `welcome` or `refuse`: the member may
 * be full, or may not serve clients. `checkCopy` runs before `admitPeer`, so that the address of a copied member is never recorded.
 */
export async function answerHandshake(
  socket: FrameSocket,
  context: TcpContext,
  checkCopy: (introduced: Introduced) => Promise<PeerRefusal | undefined>,
): Promise<HandshakeResult> {
  const [role, magic, version, clusterName, expected, ...identity] = parse(
    await socket.nextFrame(),
  );
  if (magic !== MAGIC || version !== WIRE_VERSION) {
    const found = `expected ${MAGIC} with wire version ${WIRE_VERSION}, got ${magic} with ${version}`;
    const reason = `${found}: use the same version of quorate on both sides; the member has ${packageVersion()}`;
    return refuse(socket, "an incompatible program", { code: "RAFT_HANDSHAKE_REFUSED", reason });
  }
  const introduced = role === "peer" ? introducedBy(identity) : undefined;
  const name = introduced?.peer.name ?? "a client";
  const withdrawn = socket.proof.checkClient(socket.proof.caller.name);
  if (withdrawn !== undefined) return refuse(socket, name, withdrawn);
  if (clusterName !== context.clusterName && !(role === "client" && clusterName === "")) {
    return refuse(socket, name, wrongCluster(context, clusterName));
  }
  if (introduced !== undefined) {
    const refusal =
      expected === context.name
        ? (socket.proof.checkMember(name) ??
          (await checkCopy(introduced)) ??
          context.handler.admitPeer(introduced.peer))
        : wrongNode(
            `the member at this address is ${context.name}, not ${expected}: check the address of ${expected} in the list of members`,
          );
    if (refusal !== undefined) return refuse(socket, name, refusal);
    socket.send(welcome(context));
    return introduced;
  }
  if (role === "identify") {
    socket.send(welcome(context));
    return { type: "answered" };
  }
  if (role === "relay") return relayedClient(socket, expected, identity);
  if (role !== "client") {
    throw new RaftError(
      "RAFT_BAD_FRAME",
      "a handshake must start with peer, identify, client or relay",
    );
  }
  const {
    proof: { caller },
    remoteHost: host,
  } = socket;
  return { type: "client", host, process: expected ?? "", caller, relayTo: identity[0] };
}

/** Accepts a client that another member relays. Only members may relay. The result has no `relayTo`, so a client is never relayed twice. */
function relayedClient(
  socket: FrameSocket,
  member = "",
  [process = "", host = "", name = "", stated]: readonly string[],
): AcceptedClient | Refused {
  const refusal = socket.proof.checkMember(member) ?? socket.proof.checkClient(name);
  if (refusal !== undefined) return refuse(socket, `to serve ${name} through ${member}`, refusal);
  const role = stated === "member" || stated === "operator" ? stated : "application";
  const remote = `${host} through ${socket.remote}`;
  return { type: "client", host, process, caller: { name, role }, remote };
}

/** Performs the handshake of a member that passes a client on to the member `expected`. Rejects like `greetAs`. */
export async function greetAsRelay(
  socket: FrameSocket,
  { clusterName, name }: Pick<TcpContext, "clusterName" | "name">,
  expected: string,
  { process, host, caller }: Omit<AcceptedClient, "type">,
): Promise<Introduced> {
  socket.send(
    message(
      "relay",
      MAGIC,
      WIRE_VERSION,
      clusterName,
      name,
      process,
      host,
      caller.name,
      caller.role,
    ),
  );
  const answer = await welcomeAt(socket, socket.remote);
  if (answer.peer.name === expected) return answer;
  throw new RaftError(
    "RAFT_WRONG_NODE",
    `expected ${expected} at ${socket.remote}, got ${answer.peer.name}`,
  );
}

/** Performs the handshake of a member that has dialled the member `expected`. */
export async function greetAsPeer(
  socket: FrameSocket,
  context: TcpContext,
  expected: string,
): Promise<PeerResult> {
  socket.send(
    message("peer", MAGIC, WIRE_VERSION, context.clusterName, expected, ...fieldsOf(context)),
  );
  const answer = await answerTo(socket);
  if (answer.type === "refused") return refusedBy(expected, answer.refusal);
  const { peer } = answer;
  const refusal =
    peer.name === expected
      ? checkPeer(socket, context, peer)
      : wrongNode(`expected ${expected} at this address, got ${peer.name}`);
  return refusal === undefined ? answer : refusing(peer.name, refusal);
}

/**
 * Performs the handshake of a client, or only asks who listens at `address`. An empty `clusterName` accepts any cluster.
 * Rejects with the code of the `PeerRefusal` if one side refuses the other.
 */
export async function greetAs(
  role: "client" | "identify",
  socket: FrameSocket,
  address: string,
  clusterName: string,
  relayTo?: string,
): Promise<Introduced> {
  const leader = relayTo === undefined ? [] : [relayTo];
  socket.send(
    message(role, MAGIC, WIRE_VERSION, clusterName, (processId ??= randomUUID()), ...leader),
  );
  return await welcomeAt(socket, address);
}

async function welcomeAt(socket: FrameSocket, address: string): Promise<Introduced> {
  const answer = await answerTo(socket);
  const refusal =
    answer.type === "refused" ? answer.refusal : socket.proof.checkMember(answer.peer.name);
  if (answer.type === "peer" && refusal === undefined) return answer;
  throw new RaftError(
    refusal?.code ?? "RAFT_HANDSHAKE_REFUSED",
    `no connection to ${address}: ${refusal?.reason}`,
  );
}

/**
 * Returns the answer to our first frame. If the connection ends instead, the error suggests two possible causes, which cannot be told
 * apart: the other side was killed, or it requires TLS or a different certificate.
 */
async function answerTo(socket: FrameSocket): Promise<Answer> {
  try {
    const answer = parseAnswer(await socket.nextFrame());
    if (answer.type === "refused") throwUnlessMember(socket);
    return answer;
  } catch (error) {
    if (!isRaftError(error, "RAFT_CONNECTION_LOST")) throw error;
    const hint = socket.isEncrypted
      ? "does it refuse this secret or certificate"
      : "does it want a secret or a certificate";
    const text = `${error.message} before it answered: has it stopped, is it too busy, or ${hint}?`;
    throw new RaftError("RAFT_CONNECTION_LOST", text, { cause: error });
  }
}

/**
 * Throws `RAFT_WRONG_NODE` unless the other side is a member. Only members' refusals are trusted, because a refusal can stop a member, and
 * an application could use its certificate to pose as a server.
 */
function throwUnlessMember({ proof }: FrameSocket): void {
  const { name, role } = proof.caller;
  const reason =
    role === "member" ? proof.checkClient(name)?.reason : `${name} has the role ${role}`;
  if (reason === undefined) return;
  throw new RaftError("RAFT_WRONG_NODE", `the other side is not a member: ${reason}`);
}

function checkPeer(
  socket: FrameSocket,
  { handler }: TcpContext,
  peer: PeerIdentity,
): PeerRefusal | undefined {
  return socket.proof.checkMember(peer.name) ?? handler.admitPeer(peer);
}

/** Refuses the other side: sends it the reason, and returns the result of the handshake. */
export function refuse(socket: FrameSocket, name: string, refusal: PeerRefusal): Refused {
  socket.send(message("refused", refusal.code, refusal.reason));
  return refusing(name, refusal);
}

function refusing(name: string, { reason }: PeerRefusal): Refused {
  const problem = `this member refuses ${name}: ${reason}`;
  return { type: "refused", name, problem, refusal: undefined };
}

function refusedBy(name: string, refusal: PeerRefusal): Refused {
  const problem = `${name} refuses this member: ${refusal.reason}`;
  return { type: "refused", name, problem, refusal };
}

export function welcome(context: TcpContext): Frame {
  return message("welcome", ...fieldsOf(context));
}

function fieldsOf({ handler, run }: TcpContext): readonly string[] {
  const identity = { ...handler.introduce(), keepAliveMs: KEEP_ALIVE_MS, run };
  return (pack(identityRule, identity) as (string | undefined)[]).filter(
    (text) => text !== undefined,
  );
}

function introducedBy(received: readonly string[]): Introduced {
  const known = received.slice(0, Object.keys(IDENTITY).length);
  const { keepAliveMs, run, ...peer } = unpackChecked(identityRule, "identity of a member", known);
  return { type: "peer", peer, keepAliveMs, run };
}

function message(...texts: readonly string[]): Frame {
  return frameOf([Buffer.from(JSON.stringify(texts))]);
}

const strictUtf8 = new TextDecoder("utf-8", { fatal: true });

function parse(frame: Uint8Array): readonly string[] {
  let value: unknown;
  try {
    value = JSON.parse(strictUtf8.decode(frame));
  } catch (cause) {
    throw new RaftError("RAFT_BAD_FRAME", `invalid handshake frame: ${messageOf(cause)}`, {
      cause,
    });
  }
  if (!Array.isArray(value) || !value.every((field) => typeof field === "string")) {
    throw new RaftError("RAFT_BAD_FRAME", "a handshake frame must be an array of strings");
  }
  return value;
}

const REFUSAL_CODES = [
  "RAFT_REMOVED",
  "RAFT_COPIED_DATA",
  "RAFT_WRONG_CLUSTER",
  "RAFT_WRONG_NODE",
  "RAFT_OVERLOADED",
] as const;

type Answer = Introduced | { readonly type: "refused"; readonly refusal: PeerRefusal };

function parseAnswer(frame: Uint8Array): Answer {
  const [type, ...rest] = parse(frame);
  if (type === "welcome") return introducedBy(rest);
  const [first, reason] = rest;
  if (type === "refused" && reason !== undefined) {
    const code = REFUSAL_CODES.find((known) => known === first) ?? "RAFT_HANDSHAKE_REFUSED";
    return { type, refusal: { code, reason } };
  }
  const problem = "the answer in a handshake must be a welcome or a refusal";
  throw new RaftError("RAFT_BAD_FRAME", problem);
}
