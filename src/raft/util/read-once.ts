import { rejection } from "../errors.ts";

/** The iterators that a reader has taken. */
const taken = new WeakSet<object>();

/**
 * Wraps the chunks of a captured state, so that a second reading throws `RAFT_INVALID_OPTION`. A used generator would yield nothing, which
 * looks like an empty state. `release` runs if the reader stops, because `return` skips the `finally` of a generator that has not started.
 */
export function readOnce(
  chunks: AsyncIterator<Uint8Array>,
  release?: () => Promise<void> | void,
): AsyncIterable<Uint8Array> {
  const steps: AsyncIterator<Uint8Array> = {
    next: () => chunks.next(),
    async return() {
      await release?.();
      await chunks.return?.();
      return { done: true, value: undefined };
    },
  };
  return {
    [Symbol.asyncIterator]() {
      const text = "the chunks of this backup can be read only once: take or read the backup again";
      if (taken.has(chunks)) throw rejection("RAFT_INVALID_OPTION", text);
      taken.add(chunks);
      return steps;
    },
  };
}
