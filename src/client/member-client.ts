/** A client for one certain member: its status, its diagnostics and its backups. */

import { arrayFrom, malformed, naturalFrom, stringFrom } from "../codec/msgpack.ts";
import { RaftError } from "../errors.ts";
import type { CapturedState } from "../interfaces/state-machine.ts";
import type { ClientLink } from "../interfaces/transport.ts";
import { encodeMemberRequest } from "../protocol/requests.ts";
import { statusFrom } from "../protocol/status.ts";
import type { RemoteStatus } from "../protocol/status.ts";
import { Calls } from "./calls.ts";
import { connectOnce } from "./member-connection.ts";
import type { MemberConnection } from "./member-connection.ts";
import { clientSettingsOf } from "./options.ts";
import type { ClientOptions } from "./options.ts";

/** Options for `MemberClient.connect`. */
export type MemberClientOptions = Pick<ClientOptions, "link" | "clock" | "timeoutMs">;

/**
 * Asks the member at one address, with any state machine. Unlike `RaftClient`, it never turns to another member, because the answer
 * of that one says nothing about this one.
 */
export class MemberClient implements AsyncDisposable {
  readonly #address: string;
  readonly #calls: Calls;
  /** Aborts, and is replaced, when an attempt to connect fails. */
  #attempt = new AbortController();

  /** `address` is `host:port`. The first call connects. Throws `RAFT_INVALID_OPTION`. */
  static connect(address: string, options: MemberClientOptions = {}): MemberClient {
    return new MemberClient(address, options);
  }

  private constructor(address: string, options: MemberClientOptions) {
    const settings = clientSettingsOf({ ...options, endpoints: [address] }, {});
    const link = linkToMember(address, settings.link, (error) => {
      this.#attempt.abort(error);
      this.#attempt = new AbortController();
    });
    this.#address = address;
    this.#calls = new Calls({ ...settings, link });
  }

  /** Returns the member's status. Rejects with the error of the link as soon as an attempt to connect fails, or with `RAFT_TIMEOUT`. */
  async status(): Promise<RemoteStatus> {
    const { signal } = this.#attempt;
    try {
      return await this.#calls.run({ type: "status" }, (_, value) => statusFrom(value), { signal });
    } catch (error) {
      throw signal.reason ?? error;
    }
  }

  /** Waits for `RaftNode.ready` of the member, which need not run yet. Rejects with `RAFT_TIMEOUT`. */
  async ready(): Promise<void> {
    const query = encodeMemberRequest({ type: "ready" });
    await this.#calls.run({ type: "members", query, repetition: query }, () => undefined);
  }

  /** Returns `RaftNode.diagnostics` of the member, in the form of its version. Rejects with an error of the link, or with `RAFT_TIMEOUT`. */
  async diagnostics(): Promise<unknown> {
    const connection = await connectOnce(this.#address, this.#calls.settings);
    try {
      const { value } = await connection.request({ type: "diagnose" });
      return JSON.parse(String(value));
    } finally {
      connection.close();
    }
  }

  /**
   * Starts a backup, which contains every write that was acknowledged before the call. `writeBackup` of `quorate/admin` saves it.
   * Rejects with an error of the link or of the member, or with `RAFT_TIMEOUT` if one part takes longer than `timeoutMs`. Reading the
   * chunks rejects in the same way. The member keeps the state until they end, the caller stops reading them, or the client is closed.
   */
  async backup(): Promise<CapturedState> {
    const connection = await connectOnce(this.#address, this.#calls.settings);
    try {
      const { index, value } = await connection.request({ type: "backup", part: 0 });
      const [term, time, name] = arrayFrom(value);
      const chunks = chunksFrom(connection);
      return {
        stateMachine: stringFrom(name),
        index,
        term: naturalFrom(term),
        time: naturalFrom(time),
        chunks,
      };
    } catch (error) {
      connection.close();
      throw error;
    }
  }

  /** Closes the link. Unfinished calls reject. */
  async close(): Promise<void> {
    await this.#calls.close();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }
}

async function* chunksFrom(connection: MemberConnection): AsyncGenerator<Uint8Array> {
  try {
    for (let part = 1; ; part += 1) {
      const { value } = await connection.request({ type: "backup", part });
      if (value === null) return;
      if (!(value instanceof Uint8Array)) throw malformed("part of a backup");
      yield value;
    }
  } finally {
    connection.close();
  }
}

/** Returns a link that connects only to `address`, and never asks for a relay. Calls `onFailure` with the error each time that this fails. */
function linkToMember(
  address: string,
  link: ClientLink,
  onFailure: (error: unknown) => void,
): ClientLink {
  return {
    async connect(target, handler, signal) {
      if (target !== address) throw new RaftError("RAFT_CONNECTION_LOST", `${target} is not asked`);
      try {
        return await link.connect(target, handler, signal);
      } catch (error) {
        onFailure(error);
        throw error;
      }
    },
    close: () => link.close(),
  };
}
