/**
 * The large limits of the library that are no options. They are one object, so that the simulator can shrink them. Otherwise the code behind
 * them would never run in a short simulation.
 */

export const BOUNDS = {
  /** Bytes of all large results that sessions keep. Results depend on it, so all members must have the same value. */
  keptResultBytes: 4 * 2 ** 20,
  /** Sequence numbers whose results are in memory. Beyond them, the sessions are saved. */
  unsavedNumbers: 100_000,
  /** Bytes of the changes of tables that are not on the disk yet. In the heap, they can take up almost three times as much. */
  changedBytes: 16 * 2 ** 20,
  /** Bytes of the values of all tables that stay in memory after they were read. */
  cacheBytes: 16 * 2 ** 20,
  /** Keys that a table remembers because `get` has not found them. */
  missingKeys: 1000,
  /** Keys in one hash map of the changes of a table. A larger one is divided. */
  hashedKeys: 256,
  /** Changes that a range merges with the records on the disk before the event loop handles other events. */
  mergedChanges: 256,
  /** Queries of one client that wait for a change, and its calls that wait for a lock. */
  waitingQueries: 32_768,
  /** Bytes of a client's requests in flight, which must fit into the send queue of its link. Only the last request may exceed them. */
  bytesInFlight: 16 * 2 ** 20,
  /** Polls of a client in flight, and commands of its waiters, in addition to `maxInFlight` other requests. */
  othersInFlight: 256,
};

export type Bounds = Readonly<typeof BOUNDS>;
