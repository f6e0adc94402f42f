/** The queue of inputs for the core. */

import type { Message } from "../../core/message.ts";
import type { Input } from "../../core/ready.ts";
import type { NodeId } from "../../core/types.ts";
import type { NodeLimits } from "./options.ts";
import { atLimit } from "../util/bounds.ts";

/** Inputs that wait for the next turn. Messages of peers are dropped when too many wait; the node's own reports never are. */
export class Inbox {
  readonly #limits: NodeLimits;
  #inputs: Input[] = [];
  #messages = 0;
  #messageBytes = 0;
  #hasProgress = false;

  constructor(limits: NodeLimits) {
    this.#limits = limits;
  }

  /** Queues a report of the node itself, such as a finished write. */
  report(input: Input): void {
    this.#inputs.push(input);
  }

  /** Tells the core that part of a long message has arrived. Queues at most one such input per turn. */
  onProgress(from: NodeId): void {
    if (!this.#hasProgress) this.#inputs.push({ type: "receiving", from });
    this.#hasProgress = true;
  }

  /** Queues a peer's message. Returns false if it was dropped, which Raft tolerates like a lost message. */
  receive(message: Message): boolean {
    const { maxMessages, maxMessageBytes } = this.#limits;
    const bytes = payloadBytes(message);
    if (atLimit("maxMessages", this.#messages >= maxMessages)) return false;
    // One message always fits, however large.
    if (
      this.#messageBytes > 0 &&
      atLimit("maxMessageBytes", this.#messageBytes + bytes > maxMessageBytes)
    )
      return false;
    this.#messages += 1;
    this.#messageBytes += bytes;
    this.#inputs.push({ type: "message", message });
    return true;
  }

  take(): readonly Input[] {
    const inputs = this.#inputs;
    this.#inputs = [];
    this.#messages = 0;
    this.#messageBytes = 0;
    this.#hasProgress = false;
    return inputs;
  }
}

/** Bytes of the commands in a message. All other fields are small. */
function payloadBytes(message: Message): number {
  if (message.type !== "AppendEntries") return 0;
  let bytes = 0;
  for (const entry of message.entries) if (entry.kind === "command") bytes += entry.payload.length;
  return bytes;
}
