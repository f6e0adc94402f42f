/**
 * The calls of a simulated client, with answers that members may give but rarely do in a short run: pages with few keys, changes that are
 * forgotten, and answers to long polls that the client handles late.
 */

import { Calls } from "../../src/client/calls.ts";
import type { Accept } from "../../src/client/calls.ts";
import type { ClientOptions, ReadCallOptions } from "../../src/client/options.ts";
import { STORE_NAME } from "../../src/kv/protocol/commands.ts";
import { machineQueryFrom } from "../../src/kv/protocol/queries.ts";
import type { Rng } from "../util/random.ts";
import { pause } from "../../src/util/scope.ts";

/** Maximum delay of a query or of its answer, in milliseconds. */
const MAX_DELAY_MS = 400;

export class AwkwardCalls extends Calls {
  readonly #rng: Rng;
  readonly #timelines = new Set<string>();

  constructor(options: ClientOptions, rng: Rng) {
    super(options, {}, STORE_NAME);
    this.#rng = rng;
  }

  /** Returns the id of the cluster if the client has used no other one, as far as it has looked. */
  onlyCluster(): string | undefined {
    if (this.timeline !== "") this.#timelines.add(this.timeline);
    return this.#timelines.size === 1 ? this.timeline : undefined;
  }

  /** Notes the cluster that has answered, because the log index of the answer has no meaning in the next one. */
  override propose<Value>(
    ...[command, accept, ...rest]: Parameters<Calls["propose"]>
  ): Promise<Value> {
    const noting: Accept<Value> = (index, value) => {
      this.onlyCluster();
      return accept(index, value) as Value;
    };
    return super.propose(command, noting, ...rest);
  }

  override async poll<Value>(
    fields: unknown,
    accept: Accept<Value>,
    options: ReadCallOptions,
    timeline?: string,
  ): Promise<Value> {
    const rng = this.#rng;
    const delay = (): Promise<void> =>
      pause(this.settings.clock, rng.below(MAX_DELAY_MS), options.signal);
    const query = machineQueryFrom(fields);
    let sent = fields;
    if (query.type === "range") sent = { ...query, limit: rng.between(2, 8) };
    // A watch of all keys asks much more often.
    if (query.type === "changes" && rng.chance(query.text === "" ? 20_000 : 100_000)) {
      sent = { ...query, after: Number.MAX_SAFE_INTEGER };
      await delay();
    }
    const value = await super.poll(sent, accept, options, timeline);
    this.onlyCluster();
    if (rng.chance(150_000)) await delay();
    return value;
  }
}
