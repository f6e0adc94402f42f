/** Sends a large durable state to an empty member as database files, which is faster than a snapshot. If that fails, the node sends a snapshot. */

import type { LogIndex } from "../../core/types.ts";

/** Delays a check after it has read this many bytes. If it rejects, the check skips the rest of the file. */
export type Pace = (bytes: number) => Promise<void>;

export interface StateFiles {
  /** Whether the state is large enough to be sent as files. */
  readonly isLarge: boolean;
  /** Yields the state that was flushed when the first bytes are requested. Calls `onSize` with the total before that. */
  read(onSize: (bytes: number) => void): AsyncIterable<Uint8Array>;
  /** Estimates the size of a snapshot in bytes. Never rejects. */
  estimateSnapshot(): Promise<number>;
  /** Checks a file that a receiver has found damaged. Resolves with whether it is damaged here, too, or is gone. Never rejects. */
  checkOwn(name: string): Promise<boolean>;
  /** Checks all files, and reports damage through `DurableState.damage`. Never rejects. */
  checkAll(pace?: Pace): Promise<void>;
  /** Begins to store the files of the snapshot `id`, next to the state. Returns `undefined` unless that state is empty. */
  receive(id: string, index: LogIndex): IncomingFiles | undefined;
  /** Returns the argument for `StateMachine.restore` if the snapshot has arrived as files, and was not restored yet. */
  find(id: string): Promise<AsyncIterable<Uint8Array> | undefined>;
  /** Removes the received files of this snapshot, or those of all others. */
  drop(id: string): Promise<void>;
  dropOthers(id: string): Promise<void>;
}

/** Stores the files that another member sends. Its methods never reject. */
export interface IncomingFiles {
  /** Adds the next bytes. If the last call resolves with `undefined`, the files are durable and intact. */
  write(bytes: Uint8Array, isLast: boolean): Promise<FileRefusal | undefined>;
  /** Resolves when the files can be dropped. */
  cancel(): Promise<void>;
}

export interface FileRefusal {
  readonly reason: string;
  /** The name of the file that has arrived damaged, if that is the reason. */
  readonly damaged?: string | undefined;
}
