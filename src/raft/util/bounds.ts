/**
 * Large limits, most of which users cannot configure. They are in one object so that the simulator can lower them. Otherwise the code that
 * handles these limits would never run in a short simulation. If a limit makes calls fail, read it at each use, so that it can be raised again.
 */

export const BOUNDS = {
  /** The defaults of the options with these names; see `ServerOptions`. */
  sessionTimeoutMs: 3_600_000,
  maxSessions: 10_000,
  maxResultsPerSession: 1024,
  /** Maximum number of unanswered requests per connection. */
  maxOutstanding: 1024,
  /**
   * Maximum bytes of all large results that sessions keep: about 16 KiB for each of the 1024 results of one session. Results depend on
   * it, so all members must have the same value.
   */
  keptResultBytes: 16 * 2 ** 20,
  /** Maximum count of sequence numbers with unsaved results in memory. Above it, the sessions are saved. */
  unsavedNumbers: 100_000,
  /** Maximum bytes of table changes that are not on disk yet. On the heap, they can take almost three times as much. */
  changedBytes: 16 * 2 ** 20,
  /** Maximum size in bytes of the read cache that all tables share. */
  cacheBytes: 16 * 2 ** 20,
  /** An update for a thread that reads the tables ends with the change that reaches this size in bytes. */
  mirrorBytes: 256 * 1024,
  /** Number of changed keys after which that thread starts anew, without those that are gone. */
  mirrorKeys: 250_000,
  /** Maximum number of keys that a table remembers as missing after `get` did not find them. */
  missingKeys: 1000,
  /** Maximum number of keys in one hash map of a table's changes. A larger map is split. */
  hashedKeys: 256,
  /** Maximum number of changes that a range scan merges with the records on disk before it yields to the event loop. */
  mergedChanges: 256,
  /** Maximum number of a client's queries that wait for a change. The same limit applies to its commands that wait. */
  waitingQueries: 32_768,
  /** Maximum bytes of a client's requests in flight, so that they fit in the send queue. Only the last request may exceed the limit. */
  bytesInFlight: 16 * 2 ** 20,
  /**
   * Maximum number of a client's polls in flight, and likewise of its urgent calls and of its commands that wait. None counts toward `maxInFlight`.
   */
  othersInFlight: 256,
  /** Bytes of large commands of clients that a member works on at a time. Only the last turn of a connection may exceed the limit. */
  runningBytes: 4 * 2 ** 20,
  /** Number of commands of clients that a member has in its log without a result, until it has measured how long they take. */
  loggedCommands: 256,
  /** Bytes of large requests, or of large answers, after which a member lets the event loop handle other events. */
  pacedBytes: 4 * 2 ** 20,
  /** Size in bytes of the chunks in which a snapshot is sent, and the maximum number in flight. They take 4 MiB on each side. */
  chunkBytes: 128 * 1024,
  chunksInFlight: 32,
  /** Minimum size in bytes of the pieces into which a chunk is split for a slow line. One takes 66 ms at 1 Mbit/s. */
  pieceBytes: 8 * 1024,
  /** Maximum number of a client's calls that share one command, and their maximum size in bytes. Larger writes gain nothing. */
  batchedCalls: 256,
  writeBatchBytes: 64 * 1024,
  /** Maximum number of characters of the results in a batch of `replicate`. As UTF-8, they fit into a response. It is the same on all members. */
  batchResultsLength: 2 ** 20,
  /** Size in bytes of the batches in which staged changes are written. */
  stagedBytes: 128 * 1024,
  /** Size in bytes of the batches that store the data which a member keeps across a restart. */
  keptBatchBytes: 4 * 2 ** 20,
  /** After a snapshot of more bytes than this, the next one waits until the log is several times as large. */
  smallSnapshotBytes: 2 ** 20,
  /** Maximum size in bytes of the parts in which the leader of a definition logs a large patch. */
  partBytes: 2 ** 20,
  /** Size in bytes of the patches and results in flight from which that leader lets further commands wait. */
  patchBytesInFlight: 4 * 2 ** 20,
  /** A durable state is flushed when the changes since the last flush, which are all in memory, have about this size in bytes. */
  flushBytes: 4 * 2 ** 20,
  /**
   * Bytes of commands after which a durable state is always flushed, because a restart must apply them again. Above this limit, further
   * commands wait for the running flush.
   */
  unflushedBytes: 32 * 2 ** 20,
  /** Maximum size in bytes of the commands that wait for their turn. One connection gets a quarter, which is more than a client sends. */
  waitingCommandBytes: 128 * 2 ** 20,
  /** Queries and responses up to this size in bytes are exempt from the size limits. Only their number is limited. */
  smallBytes: 256,
  /**
   * Maximum size in bytes of the unanswered queries of all clients together, not counting the first `smallBytes` of each query. Clients
   * with few queries share a reserve of half this size.
   */
  queryBytes: 8 * 2 ** 20,
  /** Size in bytes of the unread responses of all connections at which answers to queries are refused. */
  unreadBytes: 64 * 2 ** 20,
  /** At `unreadBytes`, a connection with many unread bytes is closed if its client has read nothing for this many milliseconds. */
  stalledMs: 10_000,
};

export type Bounds = Readonly<typeof BOUNDS>;

/** Number of times that each limit was reached in this thread. It is only for monitoring: no behaviour may depend on it. */
export const limitsReached = new Map<string, number>();

/** Returns `isReached`, and counts it under the name of a bound or an option. */
export function atLimit(name: string, isReached: boolean): boolean {
  if (isReached) limitsReached.set(name, (limitsReached.get(name) ?? 0) + 1);
  return isReached;
}
