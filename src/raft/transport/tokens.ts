/**
 * Secrets and tokens: the pre-shared keys of TLS 1.3 (RFC 8446, section 2.2).
 *
 * ```
 * identity   SECRET-ID.ROLE.NAME             sent in the first message of TLS, and not encrypted
 * key        HKDF-SHA256(secret, identity)   RFC 5869
 * token      quorate-token.IDENTITY.KEY
 * ```
 *
 * A member derives the key from the identity that the other side sends. So a key only works with its own role and name, and members keep
 * no list of tokens. No error message of this file contains a value, because any value could be a secret.
 */

import { hkdfSync, randomBytes } from "node:crypto";
import { rejection } from "../errors.ts";
import type { Caller } from "../interfaces/transport.ts";
import { secretTextsIn } from "../util/typed-text.ts";

/** An identity and its key, as `node:tls` expects them. */
interface Key {
  readonly identity: string;
  readonly psk: Buffer;
}

/** A secret, or a token that was derived from one. */
export interface Secret {
  /** Identifies the secret without revealing it. */
  readonly id: string;
  readonly isToken: boolean;
  /** Returns the pre-shared key for `caller`. A token ignores `caller` and always returns its own key. */
  keyFor(caller: Caller): Key;
}

/**
 * Minimum length of a secret in characters. It must be as hard to guess as a key, because a recorded handshake is enough to test guesses.
 */
const MIN_SECRET_LENGTH = 32;

export const TOKEN_PREFIX = "quorate-token.";

/** Returns a new secret with 256 random bits, as 64 hexadecimal digits. */
export function createSecret(): string {
  return randomBytes(32).toString("hex");
}

/**
 * Returns a token, which a client uses in place of the secret. The token proves only this name and this role, and it works as long as the
 * members accept the secret. If `secret` contains two secrets, the first is used. The same arguments give the same token. `name` has 1 to
 * 64 letters, digits and `_.@-`. Throws `RAFT_INVALID_OPTION`.
 */
export function createToken(
  secret: string | readonly string[],
  name: string,
  role: "application" | "operator" = "application",
): string {
  const [first] = secretsIn(secret);
  if (first?.isToken !== false)
    throw invalid("a token is derived from the secret, not from a token");
  if (typeof name !== "string" || !/^[\w.@-]{1,64}$/.test(name))
    throw invalid("the name of a token must have 1 to 64 letters, digits and _.@-");
  if (role !== "application" && role !== "operator")
    throw invalid('the role of a token must be "application" or "operator"');
  const { identity, psk } = first.keyFor({ name, role });
  return `${TOKEN_PREFIX}${identity}.${psk.toString("hex")}`;
}

/** Parses one or two secrets or tokens. Throws `RAFT_INVALID_OPTION`. */
export function secretsIn(given: unknown): readonly Secret[] {
  const list: readonly unknown[] = Array.isArray(given) ? given : [given];
  if (!list.every((item) => typeof item === "string"))
    throw invalid("secret must be a string or a list of strings");
  const texts = secretTextsIn(list.join("\n"));
  if (texts.length === 0) throw invalid('the secret is empty: create one with "quorate secret"');
  const secrets = texts.map((text) => (text.startsWith(TOKEN_PREFIX) ? tokenIn : secretIn)(text));
  if (texts.length <= 2) return secrets;
  throw invalid(`there can be one secret, or two during a change, got ${texts.length}`);
}

/** Returns the parts of an identity, or `undefined` if it is invalid. The identity alone proves nothing. */
export function parseIdentity(
  identity: string,
): { readonly id: string; readonly caller: Caller } | undefined {
  const [, id, role, name] =
    /^([\da-f]{16})\.(member|operator|application)\.(.+)$/.exec(identity) ?? [];
  if (id === undefined || name === undefined) return undefined;
  return { id, caller: { name, role: role as Caller["role"] } };
}

function secretIn(text: string): Secret {
  if (text.length < MIN_SECRET_LENGTH) {
    const expected = `at least ${MIN_SECRET_LENGTH} characters without spaces and commas`;
    throw invalid(
      `a secret must have ${expected}, got ${text.length}: create one with "quorate secret"`,
    );
  }
  const derive = (purpose: string, bytes: number): Buffer =>
    Buffer.from(hkdfSync("sha256", text, "quorate", purpose, bytes));
  const id = derive("id", 8).toString("hex");
  const keyFor = ({ role, name }: Caller): Key => {
    const identity = `${id}.${role}.${name}`;
    return { identity, psk: derive(`key ${identity}`, 32) };
  };
  return { id, isToken: false, keyFor };
}

function tokenIn(text: string): Secret {
  const [, identity = "", key = ""] =
    /^([\w.@-]{1,128})\.([\da-f]{64})$/.exec(text.slice(TOKEN_PREFIX.length)) ?? [];
  const id = parseIdentity(identity)?.id;
  if (id === undefined)
    throw invalid('the token is damaged: copy the whole line that "quorate token" prints');
  return { id, isToken: true, keyFor: () => ({ identity, psk: Buffer.from(key, "hex") }) };
}

function invalid(problem: string): Error {
  return rejection("RAFT_INVALID_OPTION", problem);
}
