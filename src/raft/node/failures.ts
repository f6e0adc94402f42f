/** Errors of a node that cannot continue, and the watches over its files and its thread pool. */

import { InvariantViolation, type OldCopy } from "../../core/assert.ts";
import { isRaftError, messageOf, RaftError, storageFailure } from "../errors.ts";
import { Scope } from "../util/scope.ts";
import type { Settings } from "./options.ts";
import { warningEvery } from "../util/logging.ts";

/** Time in milliseconds between two checks of the files, and between two log lines after their loss. */
const CHECK_MS = 1000;
const REMINDER_MS = 60_000;

/** Time in milliseconds after which a call of the storage counts as hanging. */
export const HANG_MS = 3000;

/**
 * Notices that the files of a member were deleted or replaced. Writes to them still succeed, but are gone after a restart. The open files may
 * be the last copy of the data, so the member keeps them until it is stopped.
 */
export class FileWatch {
  /** The error that describes the loss, once it was noticed. */
  loss: RaftError | undefined;
  readonly #settings: Settings;
  readonly #keeping: Scope;
  #checkAt = 0;

  constructor(settings: Settings) {
    this.#settings = settings;
    this.#keeping = new Scope(settings.clock);
  }

  /** Starts a check if one is due. Only one runs at a time, however slow the disk is. */
  onTurn(now: number, onLoss: (loss: RaftError) => void): void {
    if (now < this.#checkAt) return;
    this.#checkAt = Infinity;
    void this.check().then((loss) => {
      if (loss === undefined) this.#checkAt = now + CHECK_MS;
      else onLoss(loss);
    });
  }

  /** Checks the files. Resolves with an error if they were deleted or replaced, otherwise with `undefined`. Never rejects. */
  async check(): Promise<RaftError | undefined> {
    const { storage, stateMachine } = this.#settings;
    for (const owner of [storage, stateMachine.durable]) {
      const path = await owner?.checkFiles?.().catch(() => undefined);
      if (path === undefined) continue;
      const text =
        `${path} was deleted, moved or replaced while the member was running, so the member acknowledges no more writes. ` +
        `Its open files may be the last copy of the data: process ${process.pid} keeps them until the member is stopped`;
      return (this.loss ??= new RaftError("RAFT_STORAGE_FAILED", text));
    }
    return this.loss;
  }

  /** Resolves after `release`. Until then, it logs the loss at intervals, and its timer keeps the process alive. */
  async keep({ code, message }: RaftError): Promise<void> {
    for (;;) {
      await this.#keeping.sleep(REMINDER_MS);
      if (this.#keeping.hasEnded) return;
      this.#settings.logger.error(`${code}: ${message}`);
    }
  }

  release(): void {
    this.#keeping.end();
  }
}

/**
 * Converts the error that stopped the member `name` to a `RaftError`. Some invariants fail if an operator starts a member from an old copy
 * of its data.
 */
export function fatalError(cause: unknown, name: string): RaftError {
  if (isRaftError(cause)) return cause;
  const rule = messageOf(cause);
  if (!(cause instanceof InvariantViolation) || cause.oldCopy === undefined)
    return new RaftError("RAFT_INTERNAL", `a rule of the algorithm does not hold: ${rule}`, {
      cause,
    });
  const otherwise = `If no data was copied or restored, a disk has lost writes, or this is a bug to report (${rule})`;
  return new RaftError("RAFT_COPIED_DATA", `${adviceOn(cause.oldCopy, name)}. ${otherwise}`, {
    cause,
  });
}

function adviceOn(oldCopy: OldCopy, name: string): string {
  const recover =
    'stop all members, choose the data to keep, run "quorate backup FILE --data DIR --copies" with it, and see "quorate help bootstrap"';
  if (oldCopy === "any server")
    return `the data of ${name} contradicts that of another member, because members were started from old copies: ${recover}`;
  return (
    `the data of ${name} is an old copy, which lacks entries that it had acknowledged. Do not start ${name} with it again. ` +
    `Unless its original still runs, start ${name} with an empty folder, and run "quorate members replace ${name}"`
  );
}

/** Converts the error of a storage to a `RaftError`. It stops the node; the operation is never retried. */
export function storageError(cause: unknown): RaftError {
  return storageFailure(cause, "the storage has failed");
}

/**
 * Wraps an error of the state machine in `RAFT_APPLY_FAILED`. A `RAFT_FORMAT_VERSION` error (this program is too old) is returned
 * unchanged, because it tells the operator what to do.
 */
export function applyError(what: string, cause: unknown): RaftError {
  if (isRaftError(cause, "RAFT_FORMAT_VERSION")) return cause;
  return new RaftError("RAFT_APPLY_FAILED", `${what}: ${messageOf(cause)}`, { cause });
}

/** Minimum time in milliseconds between two checks of the thread pool: while probes are late, and while they are not. */
const LOOK_MS = 40;
const CALM_MS = 200;

/** The score from which the pool counts as full. An unfinished probe adds 2, and a finished one subtracts 1. */
const FULL_SCORE = 8;

const WARNING =
  "the thread pool of Node is full, for example with password hashes, compression or name look-ups of this process. " +
  "Ranges and flushes of the state wait for it, and so can commands: start the process with a higher UV_THREADPOOL_SIZE (default 4)";

/**
 * Notices that the application keeps libuv's thread pool full, on which the scans and flushes of LevelDB depend. It counts how often a probe
 * is still unfinished at the next check. Timing the probes would not work, because that includes the pauses of this thread.
 */
export class PoolWatch {
  readonly #settings: Settings;
  readonly #warn: (text: string) => void;
  #isProbing = false;
  #lookAt = 0;
  #score = 0;

  constructor(settings: Settings) {
    this.#settings = settings;
    this.#warn = warningEvery(60_000, settings);
  }

  /** Checks the pool if that is due. Returns true if this check finds it full. */
  look(now: number): boolean {
    if (now < this.#lookAt) return false;
    this.#lookAt = now + LOOK_MS;
    this.#score = Math.max(0, Math.min(2 * FULL_SCORE, this.#score + (this.#isProbing ? 2 : -1)));
    const probe = this.#settings.stateMachine.durable?.probePool;
    if (probe !== undefined && !this.#isProbing) {
      this.#isProbing = true;
      probe(() => {
        this.#isProbing = false;
        if (this.#score === 0) this.#lookAt = now + CALM_MS;
      });
    }
    if (this.#score >= FULL_SCORE) this.#warn(WARNING);
    return this.#score >= FULL_SCORE;
  }
}
