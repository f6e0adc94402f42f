/** Helpers for the outcomes of calls and for the messages between nodes. */

import { nameOf } from "../../../../src/core/bootstrap.ts";
import { isRaftError, type RaftError } from "../../../../src/raft/errors.ts";
import type { PeerMessage } from "../../../../src/raft/interfaces/transport.ts";
import type { DeliveryPolicy } from "../../../../src/raft/transport/memory.ts";

/** Returns the error with which the promise rejects. Throws if it resolves. */
export async function failureOf(promise: Promise<unknown>): Promise<RaftError> {
  let value: unknown;
  try {
    value = await promise;
  } catch (error) {
    if (isRaftError(error)) return error;
    throw error;
  }
  throw new Error(`expected an error, got ${JSON.stringify(value)}`);
}

/** The current state of a promise. */
export interface Watched {
  state: "pending" | "done" | "failed";
  value: unknown;
}

export function watch(promise: Promise<unknown>): Watched {
  const watched: Watched = { state: "pending", value: undefined };
  promise.then(
    (value) => Object.assign(watched, { state: "done", value }),
    (error: unknown) => Object.assign(watched, { state: "failed", value: error }),
  );
  return watched;
}

/** A delivery policy that records all messages. `fate` decides when each one arrives; by default at once. */
export class Wire {
  readonly sent: PeerMessage[] = [];
  fate: DeliveryPolicy = () => [0];

  readonly policy: DeliveryPolicy = (message, from, to) => {
    this.sent.push(message);
    return this.fate(message, from, to);
  };

  /** Returns the number of sent messages of this type, optionally of the member with this name. */
  count(type: PeerMessage["type"], from?: string): number {
    return this.of(type, from).length;
  }

  of(type: PeerMessage["type"], from?: string): PeerMessage[] {
    return this.sent.filter(
      (message) => message.type === type && (from === undefined || nameOf(message.from) === from),
    );
  }
}

/** Converts a text to the bytes of a command. */
export function bytes(text: string): Uint8Array {
  return Buffer.from(text);
}
