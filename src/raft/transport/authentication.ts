/** Authenticates connections with a secret or with certificates, and closes connections whose credentials are no longer accepted. */

import { constants } from "node:crypto";
import type { Socket } from "node:net";
import { hostname } from "node:os";
import { createSecureContext, TLSSocket } from "node:tls";
import type { ConnectionOptions, SecureContext, TlsOptions as ServerOptions } from "node:tls";
import { throwIfInvalid, anything, checkOptions, type Rules } from "../util/check-options.ts";
import { formatAddress } from "../util/address.ts";
import { secretInEnvironment } from "../util/environment.ts";
import { textsIn } from "../util/typed-text.ts";
import { messageOf, RaftError, rejection } from "../errors.ts";
import type { Caller, PeerRefusal } from "../interfaces/transport.ts";
import { parseIdentity, secretsIn, TOKEN_PREFIX, type Secret } from "./tokens.ts";
import {
  callerIn,
  certificatesIn,
  cleanPem,
  hasName,
  problemOfTrust,
  secureContextFrom,
  secureContextOptions,
  tlsRule,
  type TlsOptions,
} from "./tls.ts";

/** A secret or certificates. Either gives encryption and mutual authentication, and all members and clients must use the same kind. */
export interface Credentials {
  /**
   * The secret of the cluster from `quorate secret`, with at least 32 characters. A client with the secret is an operator, so give
   * applications a token from `quorate token NAME` instead. While you change the secret, pass both secrets with the new one first: in a
   * list, or separated by a comma or a line break. Without `tls`, the default is the content of the file that the environment variable
   * `QUORATE_SECRET_FILE` names, or else the value of `QUORATE_SECRET`. Under Bun and Deno, a secret or a token causes `RAFT_UNSUPPORTED`.
   */
  readonly secret?: string | readonly string[] | undefined;
  /** A certificate to use instead of a secret. The other side needs a certificate from the same authority. */
  readonly tls?: TlsOptions | undefined;
}

/** The credentials of a member, and the names that it refuses. */
export interface MemberCredentials extends Credentials {
  /** Names of tokens or certificates that this member refuses. */
  readonly revoked?: readonly string[] | undefined;
}

/** The result of authenticating a connection. If a name that was checked is revoked later, the connection ends. */
export interface Proof {
  readonly caller: Caller;
  /** Returns the reason if the other side must not act as the member `name`. */
  checkMember(name: string): PeerRefusal | undefined;
  /** Returns the reason if the connection must not serve the client `name`. */
  checkClient(name: string): PeerRefusal | undefined;
}

/** One way to open a connection. */
export interface Way {
  readonly kind: "plain" | "secret" | "certificate";
  readonly options: ConnectionOptions;
  /** Returns the proof of who the other side is. Must be called when the socket is connected. */
  readonly prove: (socket: Socket) => Proof;
}

/** Parsed credentials. */
interface Loaded {
  readonly credentials: MemberCredentials;
  readonly secrets: readonly Secret[];
  readonly context: SecureContext | undefined;
  /** The ids of the secrets, or the fingerprints of the authorities. */
  readonly issuers: readonly string[];
}

/** The facts about an open connection that decide whether it may stay. */
interface Standing {
  readonly caller: Caller;
  /** The issuers that may have vouched for the other side. */
  readonly issuers: readonly string[];
  readonly hasName: (name: string) => boolean;
}

/** The rules for the credential options. Any `secret` passes here, because `secretsIn` checks it later. */
export const credentialRules: Rules<keyof Credentials> = { secret: anything, tls: tlsRule };

export const memberCredentialRules: Rules<keyof MemberCredentials> = {
  ...credentialRules,
  // Refuse a token in place of a name, because listing it would not revoke it. The message leaves out the value, which may be a token.
  revoked: (name, value) =>
    Array.isArray(value) &&
    value.every(
      (item) =>
        typeof item === "string" &&
        item !== "" &&
        !item.includes(TOKEN_PREFIX) &&
        !item.includes("\0"),
    )
      ? []
      : [`${name} must be a list of names, such as "shop", and not of tokens`],
};

/**
 * The TLS options for connections that use a secret. The cipher must use SHA-256, because the keys of `pskCallback` only work with that
 * hash. With another hash, OpenSSL could skip a key after calling back for it, so the last identity of a handshake would be unproven. TLS
 * 1.3 adds a Diffie-Hellman exchange, so recorded traffic stays secret.
 */
const WITH_SECRET = {
  minVersion: "TLSv1.3",
  // Overrides `node --tls-max-v1.2`.
  maxVersion: "TLSv1.3",
  ciphers: "TLS_AES_128_GCM_SHA256",
  ca: [] as string[],
} as const;

export class Security {
  readonly #side: "member" | "client";
  #loaded: Loaded;
  readonly #open = new Map<Socket, Standing>();
  /** The last identity that each accepted socket has sent. It is proven when the TLS handshake has succeeded. */
  readonly #claims = new WeakMap<Socket, ReturnType<typeof parseIdentity>>();

  /** Loads the credentials, which the caller must have checked against the rules. Throws `RAFT_INVALID_OPTION` or `RAFT_UNSUPPORTED`. */
  constructor({ secret, tls, revoked }: MemberCredentials, side: "member" | "client") {
    this.#side = side;
    const found = secretInEnvironment({ secret, tls });
    if ((found?.secret ?? secret) !== undefined) throwIfSecretsFail(found?.variable ?? "secret");
    try {
      this.#loaded = load({ secret: found?.secret ?? secret, tls, revoked }, side);
    } catch (error) {
      if (found === undefined) throw error;
      // The user has passed no secret, and may not know that the variable is set.
      throw rejection("RAFT_INVALID_OPTION", `${found.variable}: ${messageOf(error)}`);
    }
  }

  /** The current credentials, as plain data. */
  get credentials(): MemberCredentials {
    return this.#loaded.credentials;
  }

  /** Throws `RAFT_INVALID_OPTION` without credentials, because a user's streams may be public. */
  assertFitForStreams(): void {
    if (this.#loaded.context === undefined)
      throwIfInvalid([
        'your own streams can be public, so they need a secret or tls: create one with "quorate secret", and set QUORATE_SECRET',
      ]);
  }

  /** The applications that are connected with a token of the second secret. */
  get lagging(): readonly string[] {
    const second = this.#loaded.secrets[1]?.id;
    const old = [...this.#open.values()].filter(
      ({ caller, issuers }) => caller.role === "application" && issuers[0] === second,
    );
    return [...new Set(old.map(({ caller }) => caller.name))];
  }

  /**
   * Replaces the given parts of the credentials, and closes the connections that the new credentials would refuse. `member` is this
   * member's name. Invalid changes throw `RAFT_INVALID_OPTION` and have no effect.
   */
  update(changes: MemberCredentials, member?: string): void {
    checkOptions(changes, this.#side === "member" ? memberCredentialRules : credentialRules);
    const former = this.credentials;
    const { secret = former.secret, tls = former.tls, revoked = former.revoked } = changes;
    const loaded = load({ secret, tls, revoked }, this.#side);
    if (!secret !== !former.secret || !tls !== !former.tls)
      throwIfInvalid([
        "a secret or certificates cannot be introduced at run time: start again with them",
      ]);
    const [own] = changes.tls === undefined ? [] : certificatesIn(changes.tls.cert);
    if (own !== undefined && member !== undefined) {
      if (!hasName(own, member))
        throwIfInvalid([`the new certificate does not contain the name ${member}`]);
      if (callerIn(own).role !== "member")
        throwIfInvalid(["the new certificate of a member needs OU=quorate-member"]);
    }
    this.#loaded = loaded;
    for (const [socket, standing] of this.#open) {
      const refusal = this.#refusalOf(standing);
      if (refusal !== undefined) socket.destroy(new Error(refusal.reason));
    }
  }

  /** Returns the options of a TLS server, or `undefined` if there are no credentials. */
  serverOptions(): ServerOptions | undefined {
    const { secret, tls } = this.credentials;
    // Without tickets, Node resumes no session. A resumed session would skip the check of the key or the certificate.
    const secureOptions = constants.SSL_OP_NO_TICKET;
    if (tls !== undefined)
      return {
        ...secureContextOptions(tls),
        secureOptions,
        requestCert: true,
        rejectUnauthorized: true,
      };
    if (secret === undefined) return undefined;
    const pskCallback = (socket: TLSSocket, identity: string): Buffer | null => {
      const claim = parseIdentity(identity);
      this.#claims.set(socket, claim);
      const known = this.#loaded.secrets.find(({ id }) => id === claim?.id);
      return claim === undefined || known === undefined ? null : known.keyFor(claim.caller).psk;
    };
    return { ...WITH_SECRET, secureOptions, pskCallback };
  }

  /** Explains why the TLS handshake of an accepted socket has failed, if the socket has sent an identity. */
  failureOf(socket: Socket): string | undefined {
    const claim = this.#claims.get(socket);
    if (claim === undefined) return undefined;
    const problem = this.#loaded.issuers.includes(claim.id)
      ? "has not proved its key"
      : "uses a secret that this member does not have, or a token of such a secret";
    return `a caller that calls itself ${JSON.stringify(claim.caller.name)} ${problem}`;
  }

  /** Returns the proof of an accepted socket after its TLS handshake. */
  accept(socket: Socket): Proof {
    if (!(socket instanceof TLSSocket)) return unproven(socket);
    if (this.credentials.tls !== undefined) return this.#certified(socket, this.#loaded.issuers);
    const claim = this.#claims.get(socket);
    if (claim === undefined) throw unauthenticated();
    const { id, caller } = claim;
    return this.#watch(
      socket,
      { caller, issuers: [id], hasName: (name) => name === caller.name },
      "key",
    );
  }

  /**
   * Returns the ways to open a connection, in the order in which to try them. `member` is this member's name, or `undefined` for a client.
   */
  waysToDial(member: string | undefined): readonly Way[] {
    const { context: secureContext, secrets, issuers } = this.#loaded;
    if (secureContext === undefined) return [{ kind: "plain", options: {}, prove: unproven }];
    // The option overrides NODE_TLS_REJECT_UNAUTHORIZED. The handshake checks the name of the member, which is not known here.
    const options = {
      secureContext,
      rejectUnauthorized: true,
      checkServerIdentity: () => undefined,
    };
    if (secrets.length === 0)
      return [
        { kind: "certificate", options, prove: (socket) => this.#certified(socket, issuers) },
      ];
    const self: Caller =
      member === undefined
        ? { name: hostname().slice(0, 64) || "unknown", role: "operator" }
        : { name: member, role: "member" };
    return secrets.map((secret) => ({
      kind: "secret",
      options: { ...options, pskCallback: () => secret.keyFor(self) },
      prove: (socket) => {
        // A server can ignore the key and show a certificate. No authority is trusted, but some runtimes add their own.
        if (!(socket as TLSSocket).isSessionReused()) throw unauthenticated();
        const { caller } = unproven(socket);
        return this.#watch(
          socket,
          { caller, issuers: [secret.id], hasName: () => false },
          undefined,
        );
      },
    }));
  }

  #certified(socket: Socket, issuers: readonly string[]): Proof {
    const certificate = (socket as TLSSocket).getPeerX509Certificate();
    if (certificate === undefined) throw unauthenticated();
    const standing = {
      caller: callerIn(certificate),
      issuers,
      hasName: (name: string) => hasName(certificate, name),
    };
    return this.#watch(socket, standing, "certificate");
  }

  /**
   * Tracks an authenticated connection, so that `update` can close it, and returns its proof. `means` says how the other side has proved
   * its name. It is `undefined` for a server that has proved the secret, because such a server may use any name.
   */
  #watch(socket: Socket, proven: Standing, means: "key" | "certificate" | undefined): Proof {
    const { caller } = proven;
    const checked = new Set([caller.name]);
    const standing = {
      ...proven,
      hasName: (name: string) => checked.has(name) || proven.hasName(name),
    };
    if (!socket.destroyed) this.#open.set(socket, standing);
    socket.once("close", () => this.#open.delete(socket));
    const checkClient = (name: string): PeerRefusal | undefined => {
      checked.add(name);
      return this.#refusalOf(standing);
    };
    const checkMember = (name: string): PeerRefusal | undefined => {
      const advice =
        means === "key"
          ? "a member needs the secret itself"
          : "a member's certificate needs OU=quorate-member";
      if (means !== undefined && !proven.hasName(name))
        return wrongNode(`the ${means} does not contain the name ${name}`);
      if (caller.role !== "member")
        return wrongNode(`${caller.name} has the role ${caller.role}: ${advice}`);
      return checkClient(name);
    };
    return { caller, checkClient, checkMember };
  }

  #refusalOf({ caller, issuers, hasName: has }: Standing): PeerRefusal | undefined {
    const code = "RAFT_HANDSHAKE_REFUSED";
    const { revoked = [], tls } = this.credentials;
    // An item can be a name with any sign, such as "Doe, John", or a line of a list.
    const name = revoked.flatMap((item) => [item, ...textsIn("revoked", item)]).find(has);
    if (name !== undefined) return { code, reason: `the name ${name} is revoked` };
    if (issuers.every((issuer) => this.#loaded.issuers.includes(issuer))) return undefined;
    const reason =
      tls === undefined
        ? `the secret of ${caller.name} is no longer accepted`
        : `an authority was removed, so ${caller.name} must connect again`;
    return { code, reason };
  }
}

/** Returns the proof for an unauthenticated connection. Such a connection has all permissions. */
export function unproven({ remoteAddress: host = "unknown", remotePort: port = 0 }: Socket): Proof {
  const caller = { name: formatAddress({ host, port }), role: "member" } as const;
  return { caller, checkMember: () => undefined, checkClient: () => undefined };
}

/** Returns the proof for an unauthenticated connection that `UserCheck` refuses. It has no permissions. */
export function ofOtherUser(socket: Socket, problem: string): Proof {
  const advice =
    "use the member's user or root, give the cluster a secret, or start the member with the option insecure";
  const reason = `${problem}, and a member without a secret admits only its own user: ${advice}`;
  const refuse = () => ({ code: "RAFT_HANDSHAKE_REFUSED", reason }) as const;
  return { ...unproven(socket), checkMember: refuse, checkClient: refuse };
}

export function wrongNode(reason: string): PeerRefusal {
  return { code: "RAFT_WRONG_NODE", reason };
}

function load({ secret, tls, revoked = [] }: MemberCredentials, side: "member" | "client"): Loaded {
  const secrets = secret === undefined ? [] : secretsIn(secret);
  const authorities = tls === undefined ? [] : certificatesIn(tls.ca);
  const problems = [
    secret && tls && "secret and tls exclude each other",
    side === "member" &&
      secrets.some(({ isToken }) => isToken) &&
      "a member needs the secret itself, and not a token",
    revoked.length > 0 && !secret && !tls && "revoked needs a secret or certificates",
    tls && authorities.length === 0 && "tls.ca contains no certificate",
  ];
  throwIfInvalid(problems.filter((problem) => typeof problem === "string"));
  // The caller may change its objects later, and a `Buffer` would arrive in a thread as a `Uint8Array`.
  const pem = tls && cleanPem(tls);
  const context = pem && secureContextFrom(pem);
  const distrust = pem && problemOfTrust(pem, side);
  if (distrust !== undefined) throwIfInvalid([distrust]);
  return {
    credentials: { secret: secret && [secret].flat().join("\n"), tls: pem, revoked: [...revoked] },
    secrets,
    context: context ?? (secret ? createSecureContext(WITH_SECRET) : undefined),
    issuers: [...secrets.map(({ id }) => id), ...authorities.map((each) => each.fingerprint256)],
  };
}

/** Throws `RAFT_UNSUPPORTED` under Bun and Deno. They ignore `pskCallback`, so a correct secret would look like a wrong secret. */
function throwIfSecretsFail(source: string): void {
  const runtime = ["Bun", "Deno"].find((name) => name.toLowerCase() in process.versions);
  if (runtime === undefined) return;
  const text = `${source} cannot be used, because ${runtime} has no TLS with pre-shared keys`;
  throw rejection("RAFT_UNSUPPORTED", `${text}: use certificates (the option tls), or run Node`);
}

function unauthenticated(): RaftError {
  return new RaftError("RAFT_HANDSHAKE_REFUSED", "the other side has not proved who it is");
}
