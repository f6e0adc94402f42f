/**
 * The calls of a simulated client, with answers that members may give but rarely do in a short run: pages with few keys, changes that are
 * forgotten, local reads from a member that lags, and answers to long polls that the client handles late.
 * On request, writes also arrive late or lose their answers.
 */

import type { Accept, Calls } from "../../../../src/raft/client/calls.ts";
import type { ReadOptions } from "../../../../src/raft/client/options.ts";
import { RaftError } from "../../../../src/raft/errors.ts";
import { machineQueryFrom } from "../../../../src/store/protocol/queries.ts";
import type { Rng } from "../../util/random.ts";
import { pause } from "../../../../src/raft/util/scope.ts";
import { ObservedCalls } from "../checks/attempts.ts";
import { INJECTED_ERRORS } from "../checks/error-checks.ts";

/** Maximum delay of a query or of its answer, in milliseconds. */
const MAX_DELAY_MS = 400;

/** Maximum delay of a write, in milliseconds. */
const MAX_WRITE_DELAY_MS = 1500;

export class AwkwardCalls extends ObservedCalls {
  /** Whether some writes are sent late, as by a process that is paused, and others take effect with an unknown outcome. */
  hasAwkwardWrites = false;
  readonly #rng: Rng;
  readonly #timelines = new Set<string>();

  constructor(rng: Rng, ...others: ConstructorParameters<typeof ObservedCalls>) {
    super(...others);
    this.#rng = rng;
  }

  /** Returns the id of the cluster if the client has used no other one, as far as it has looked. */
  onlyCluster(): string | undefined {
    if (this.timeline !== "") this.#timelines.add(this.timeline);
    return this.#timelines.size === 1 ? this.timeline : undefined;
  }

  /** Records the cluster that has answered, because the log index of the answer has no meaning in the next one. */
  override propose<Value>(
    ...[command, accept, ...rest]: Parameters<Calls["propose"]>
  ): Promise<Value> {
    const recording = (...answer: Parameters<typeof accept>): Value => {
      this.onlyCluster();
      return accept(...answer) as Value;
    };
    const send = (): Promise<Value> => super.propose(command, recording, ...rest);
    if (!this.hasAwkwardWrites || !this.#rng.chance(250_000)) return send();
    if (this.#rng.chance(700_000))
      return pause(this.settings.clock, this.#rng.below(MAX_WRITE_DELAY_MS)).then(send);
    return send().then(() => {
      const lost = new RaftError("RAFT_TIMEOUT", "the answer is lost", { outcome: "unknown" });
      INJECTED_ERRORS.add(lost);
      throw lost;
    });
  }

  /**
   * Some local reads of a key find nothing, as on a member that has not applied the log yet. Real members rarely lag at the right moment,
   * which would hide a local read where a linearizable one is needed.
   */
  override read<Value>(
    query: unknown,
    accept: Accept<Value>,
    options?: ReadOptions,
  ): Promise<Value> {
    const mayLag = typeof query === "string" && options?.consistency === "local";
    const isStale = mayLag && this.#rng.chance(300_000);
    return super.read(query, isStale ? () => accept(0, []) : accept, options);
  }

  override async poll<Value>(
    fields: unknown,
    accept: Accept<Value>,
    options: ReadOptions,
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
