/** A client for one specific member. It requests the member's status, diagnostics and backups, and can repair the member. */

import { unpackChecked } from "../codec/rules.ts";
import { repairedRule } from "../codec/verification.ts";
import { isRaftError, RaftError } from "../errors.ts";
import type { MemberStatus } from "../interfaces/members.ts";
import type { CapturedState, FirstState } from "../interfaces/state-machine.ts";
import { TO_MEMBER } from "../util/address.ts";
import type { ClientLink } from "../interfaces/transport.ts";
import type { Repaired } from "../interfaces/verification.ts";
import { encodeMemberRequest, type RequestBody } from "../protocol/requests.ts";
import { TARGET_FRAME_BYTES } from "../protocol/responses.ts";
import { membersFrom, statusFrom, type RemoteStatus } from "../protocol/status.ts";
import { identifier, listOf, throwIfInvalid, withOptions } from "../util/check-options.ts";
import { onAbort, pause, Scope } from "../util/scope.ts";
import { Calls } from "./calls.ts";
import { MemberConnection } from "./member-connection.ts";
import { clientSettingsOf, type RaftClientOptions } from "./options.ts";

/** Time in milliseconds between two attempts to reach a member through another one. */
const RETRY_MS = 200;

/** Options for `MemberClient.connect`. */
export type MemberClientOptions = Pick<RaftClientOptions, "link" | "clock" | "timeoutMs">;

/**
 * A client for the member at one address. It works with any state machine. Unlike `RaftClient`, it never switches to another member,
 * because its questions are about this specific member.
 *
 * Pass `id` to a method to ask the member with that name instead. The member at the address then relays the connection. So one address,
 * such as a load balancer's, is enough to ask all members. The method rejects with `RAFT_CONNECTION_LOST` if the member at the address
 * cannot reach the member `id`.
 */
export class MemberClient implements AsyncDisposable {
  readonly #address: string;
  readonly #calls: Calls;
  /** A controller that is aborted and replaced each time that a connection attempt fails. */
  #attempt = new AbortController();
  readonly #link: ClientLink;
  /** The connections on which `status` asks other members, by their names. */
  readonly #relayed = new Map<string, Promise<MemberConnection>>();

  /** Creates a client for the member at `address` (`host:port`). It connects on its first call. Throws `RAFT_INVALID_OPTION`. */
  static connect(address: string, options: MemberClientOptions = {}): MemberClient {
    return new MemberClient(address, options);
  }

  private constructor(address: string, options: MemberClientOptions) {
    const settings = clientSettingsOf(withOptions(options, { endpoints: [address] }), {});
    const link = linkToMember(address, settings.link, (error) => {
      this.#attempt.abort(error);
      this.#attempt = new AbortController();
    });
    this.#address = address;
    this.#link = settings.link;
    this.#calls = new Calls({ ...settings, link });
  }

  /** Returns the member's status. Rejects with the error of the link as soon as an attempt to connect fails, or with `RAFT_TIMEOUT`. */
  async status(id?: string): Promise<RemoteStatus> {
    if (id !== undefined) return await this.#relayedStatus(id);
    const { signal } = this.#attempt;
    try {
      return await this.#calls.run({ type: "status" }, (_, value) => statusFrom(value), { signal });
    } catch (error) {
      throw signal.reason ?? error;
    }
  }

  /** Waits until the member is ready (see `RaftNode.ready`). The member does not have to be running yet. Rejects with `RAFT_TIMEOUT`. */
  async ready(id?: string): Promise<void> {
    const query = encodeMemberRequest({ type: "ready" });
    if (id !== undefined) return await this.#insist(id, { type: "members", query });
    await this.#calls.run({ type: "members", query, repetition: query }, () => undefined);
  }

  /**
   * Returns `RaftNode.diagnostics` of the member. The format depends on the member's version. Rejects with an error of the link, or with
   * `RAFT_TIMEOUT`.
   */
  async diagnostics(id?: string): Promise<unknown> {
    using connection = await this.#connectToOne(id);
    const { value } = await connection.request({ type: "diagnose" });
    return JSON.parse(String(value));
  }

  /** Returns the answer of the member `id` to a local read. @internal */
  async readLocal(id: string, query: unknown): Promise<unknown> {
    using connection = await this.#connectTo(id, this.#calls.closing);
    return (await connection.read("local-read", query)).value;
  }

  /**
   * Starts a backup, which contains every write that was acknowledged before the call. `writeBackup` of `quorate/admin` saves it. Rejects
   * with an error of the link or of the member, or with `RAFT_TIMEOUT` if one part takes longer than `timeoutMs`. Reading the chunks
   * rejects in the same way. The member holds the captured state until the last chunk is read, the caller stops reading, or the client is
   * closed.
   *
   * With `withoutLeader`, the backup has this member's state and the rest of its log. It can be arbitrarily old, and can have uncommitted writes.
   */
  async backup(
    id?: string,
    { withoutLeader }: { readonly withoutLeader?: boolean | undefined } = {},
  ): Promise<CapturedState> {
    return await (await this.#connectToOne(id)).backup(withoutLeader);
  }

  /**
   * Replaces the member's state with a copy from another member, like `RaftNode.repair`. The client needs the operator role. The call keeps
   * waiting as long as the member responds. If the connection is lost, the repair continues.
   */
  async repair(
    id?: string,
    { from }: { readonly from?: readonly string[] | undefined } = {},
  ): Promise<Repaired> {
    if (from !== undefined) throwIfInvalid(listOf("names", identifier)("from", from));
    using connection = await this.#connectToOne(id, true);
    const query = encodeMemberRequest({ type: "repair", from });
    const { value } = await connection.request({ type: "members", query });
    return unpackChecked(repairedRule, "result of a repair", value);
  }

  /**
   * Lets the member bootstrap a cluster, like `RaftNode.bootstrap`, and resolves with its members. The client needs the operator role. The call
   * keeps waiting as long as the member responds. It also rejects with an error of the link, or with `RAFT_TIMEOUT`. After the outcome
   * `"unknown"`, call it again.
   */
  async bootstrap({ backup }: { readonly backup?: FirstState | undefined } = {}): Promise<
    readonly MemberStatus[]
  > {
    using connection = await this.#connectToOne(undefined, true);
    try {
      const query = encodeMemberRequest(
        backup
          ? { ...backup, type: "restore", logBytes: backup.logBytes ?? 0 }
          : { type: "bootstrap" },
      );
      const bootstrapping = connection.request({ type: "members", query });
      const [{ value }] = await Promise.all([
        bootstrapping,
        backup && upload(connection, backup.chunks),
      ]);
      return membersFrom(value);
    } catch (cause) {
      const isLost =
        isRaftError(cause, "RAFT_CONNECTION_LOST") || isRaftError(cause, "RAFT_TIMEOUT");
      if (!isLost || cause.outcome !== undefined) throw cause;
      const text = `the bootstrap may go on, so repeat the request to find out: ${cause.message}`;
      throw new RaftError(cause.code, text, { outcome: "unknown", cause });
    }
  }

  /** Closes the link. Unfinished calls reject. */
  async close(): Promise<void> {
    await this.#calls.close();
  }

  /** Calls `close`, for `await using`. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  async #relayedStatus(id: string): Promise<RemoteStatus> {
    const opening = this.#relayed.getOrInsertComputed(id, () => this.#connectTo(id));
    let connection: MemberConnection | undefined;
    try {
      connection = await opening;
      return await connection.status();
    } catch (error) {
      connection?.close();
      if (this.#relayed.get(id) === opening) this.#relayed.delete(id);
      throw error;
    }
  }

  /** Repeats a request until the member `id` has executed it. Rejects with `RAFT_TIMEOUT`. */
  async #insist(id: string, body: RequestBody): Promise<void> {
    const { clock, timeoutMs } = this.#calls.settings;
    using call = new Scope(clock, this.#calls.closing).endAfter(timeoutMs);
    let cause: unknown;
    while (!call.hasEnded) {
      let connection: MemberConnection | undefined;
      const stopWatching = onAbort(call.signal, () => connection?.close());
      try {
        connection = await this.#connectTo(id, call.signal);
        await connection.request(body);
        return;
      } catch (error) {
        cause = error;
      } finally {
        stopWatching();
        connection?.close();
      }
      await pause(clock, RETRY_MS, call.signal);
    }
    throw new RaftError("RAFT_TIMEOUT", `no answer from ${id} within ${timeoutMs} ms`, { cause });
  }

  /** For `isWatched`, see `MemberConnection.open`. */
  #connectToOne(id: string | undefined, isWatched = false): Promise<MemberConnection> {
    return id === undefined
      ? MemberConnection.open(this.#address, this.#calls.settings, undefined, isWatched)
      : this.#connectTo(id, undefined, isWatched);
  }

  /** Connects to the member `id` through the member at this client's address. Rejects if that member cannot relay the connection. */
  async #connectTo(id: string, signal?: AbortSignal, isWatched = false): Promise<MemberConnection> {
    const link: ClientLink = {
      connect: (address, handler, opening) =>
        this.#link.connect(address, handler, opening, TO_MEMBER + id),
      close: () => this.#link.close(),
    };
    const connection = await MemberConnection.open(
      this.#address,
      { ...this.#calls.settings, link },
      signal,
      isWatched,
    );
    try {
      const found = await connection.status();
      if (found.id === id) return connection;
      const text = `${found.id} at ${this.#address} cannot reach ${id}`;
      throw new RaftError("RAFT_CONNECTION_LOST", text);
    } catch (error) {
      connection.close();
      throw error;
    }
  }
}

/** Sends the state of a backup. The empty part at the end tells the member that all chunks were read without an error. */
async function upload(
  connection: MemberConnection,
  chunks: AsyncIterable<Uint8Array>,
): Promise<void> {
  for await (const chunk of chunks)
    for (let at = 0; at < chunk.length; at += TARGET_FRAME_BYTES)
      await connection.request({
        type: "upload",
        state: chunk.subarray(at, at + TARGET_FRAME_BYTES),
      });
  await connection.request({ type: "upload", state: new Uint8Array() });
}

/**
 * Returns a link that connects only to `address`, and never asks for a relay. Calls `onFailure` with the error each time that this fails.
 */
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
        // `signal` aborts if the attempt takes too long. Report that as a lost connection, because the caller has aborted nothing.
        const late = `no connection to ${address}: it does not answer`;
        onFailure(signal.aborted ? new RaftError("RAFT_CONNECTION_LOST", late) : error);
        throw error;
      }
    },
    close: () => link.close(),
  };
}
