/** Tells the operator how far the transfer or the restore of a snapshot is. */

import { sizeOf } from "../util/check-options.ts";
import type { Settings } from "./options.ts";

/** Minimum time between two lines in the log, in milliseconds. */
const LOG_MS = 5000;

export class Progress {
  readonly #context: Pick<Settings, "clock" | "logger">;
  readonly #activity: string;
  #totalBytes: number | undefined;
  readonly #startedAt: number;
  #loggedAt: number;
  #bytes = 0;

  /** `activity` follows the name of the member in a sentence. */
  constructor(
    context: Pick<Settings, "clock" | "logger">,
    activity: string,
    totalBytes: number | undefined,
  ) {
    this.#context = context;
    this.#activity = activity;
    this.#totalBytes = totalBytes;
    this.#startedAt = this.#loggedAt = context.clock.now();
  }

  get text(): string {
    const [bytes, total] = [this.#bytes, this.#totalBytes ?? 0];
    const start = `${this.#activity}: ${sizeOf(bytes)}`;
    if (bytes === 0 || bytes > total) return `${start} so far`;
    const seconds = ((this.#context.clock.now() - this.#startedAt) / 1000) * (total / bytes - 1);
    const left =
      seconds < 120 ? `${Math.max(1, Math.round(seconds))} s` : `${Math.round(seconds / 60)} min`;
    return `${start} of ${sizeOf(total)}, about ${left} left`;
  }

  add(bytes: number, totalBytes: number | undefined = this.#totalBytes): void {
    const { clock, logger } = this.#context;
    this.#bytes += bytes;
    this.#totalBytes = totalBytes;
    if (clock.now() - this.#loggedAt < LOG_MS) return;
    this.#loggedAt = clock.now();
    logger.info(this.text);
  }
}
