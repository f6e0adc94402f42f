/** Asks one member for its status, again and again. */

import { RaftClient } from "../client/client.ts";
import { linkToMember } from "../client/link-to-member.ts";
import type { RemoteStatus } from "../protocol/status.ts";
import { messageOf } from "../errors.ts";
import type { Clock } from "../interfaces/clock.ts";
import type { ClientLink } from "../interfaces/transport.ts";

/** Maximum time without an answer until a member counts as silent. */
const SILENT_AFTER_MS = 2000;

export class Probe {
  readonly address: string;
  /** The last status that has arrived. */
  status: RemoteStatus | undefined;
  readonly #client: RaftClient;
  readonly #clock: Clock;
  readonly #startedAt: number;
  #answeredAt = -Infinity;
  #problem = "it has not answered yet";
  #isAsking = false;

  constructor(address: string, link: ClientLink, clock: Clock) {
    const only = linkToMember(address, link, (error) => (this.#problem = messageOf(error)));
    this.#client = RaftClient.connect({ endpoints: [address], link: only, clock });
    this.address = address;
    this.#clock = clock;
    this.#startedAt = clock.now();
  }

  /** Whether the member has answered recently. */
  get isAnswering(): boolean {
    return this.#clock.now() - this.#answeredAt < SILENT_AFTER_MS;
  }

  /** Whether it is too early to say that the member does not answer. */
  get isNew(): boolean {
    return this.status === undefined && this.#clock.now() - this.#startedAt < SILENT_AFTER_MS;
  }

  /** The reason why the member does not answer. */
  get problem(): string | undefined {
    return this.isAnswering ? undefined : this.#problem;
  }

  /** Resolves when the member has answered or the attempt has failed. Does nothing while an earlier attempt is in progress. */
  async ask(): Promise<void> {
    if (this.#isAsking) return;
    this.#isAsking = true;
    try {
      this.status = await this.#client.status({ timeoutMs: SILENT_AFTER_MS });
      this.#answeredAt = this.#clock.now();
      this.#problem = "it has stopped answering";
    } catch {
      // The link has reported the reason, unless the member accepts connections without answering.
    } finally {
      this.#isAsking = false;
    }
  }

  close(): Promise<void> {
    return this.#client.close();
  }
}
