/** The contract between two-phase commit and a database that takes part in it. */

/**
 * A database that can prepare a change, and commit or abort it later, also at the request of another process. `Connection` is the type of
 * the object through which `work` makes the change. Each transaction has an id of at most 64 lowercase letters and digits. All its participants
 * get this id.
 *
 * A participant must never end a prepared change by itself, for example after a timeout. Each `signal` aborts when the caller stops waiting.
 */
export interface TwoPhaseParticipant<Connection = unknown> {
  /**
   * Runs `work` and prepares its change. If this resolves, the change survives a crash of the participant, and `commit` cannot be refused. Rejects if
   * `work` does. `timeoutMs` is the time that is left, as a positive integer.
   *
   * The participant must prevent `work` from committing. If `work` may have committed anyway, reject with `RAFT_NOT_PREPARED` and the outcome
   * `"unknown"`. Once `work` was called, settle within 2 seconds after `signal` aborts. Otherwise the outcome is also `"unknown"`.
   */
  prepare(
    id: string,
    work: (connection: Connection) => Promise<unknown>,
    signal: AbortSignal,
    timeoutMs?: number,
  ): Promise<unknown>;
  /**
   * Commits the prepared change with this id. Must resolve once the change is no longer prepared, even if the id is unknown. Must reject if
   * the change may still be prepared.
   */
  commit(id: string, signal?: AbortSignal): Promise<unknown>;
  /** Discards a change. Resolves and rejects like `commit`. */
  abort(id: string, signal?: AbortSignal): Promise<unknown>;
  /** Returns the ids of all prepared changes. */
  prepared(signal?: AbortSignal): Promise<readonly string[]>;
  /** Returns the commands with which an operator commits or aborts a change that `prepared` has listed. They appear in reports. */
  manualCommands?(id: string): string;
}

/** Participants by their names. A name must mean the same database in every process. */
export type TwoPhaseParticipants = Readonly<Record<string, TwoPhaseParticipant>>;
