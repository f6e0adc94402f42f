/**
 * Keeps the errors that `flow` throws from ending the process. A branch of a workflow can get one long before it is awaited. Node takes that
 * for an unhandled rejection, and each replay would end another worker. The promise of the branch is out of reach, so only a listener helps.
 */

const errors = new WeakSet<object>();

/** Marks an error and returns it. A process with its own listener for unhandled rejections decides for itself. */
export function survivable(error: Error): Error {
  errors.add(error);
  if (process.listenerCount("unhandledRejection") === 0)
    process.on("unhandledRejection", onUnhandled);
  return error;
}

/** Returns a function that marks all errors of `call`. */
export function surviving<Given extends unknown[], Result>(call: (...given: Given) => Result) {
  return (...given: Given): Result => {
    try {
      return call(...given);
    } catch (error) {
      throw survivable(error as Error);
    }
  };
}

function onUnhandled(reason: unknown): void {
  if (errors.has(reason as object) || process.listenerCount("unhandledRejection") > 1) return;
  // Node treats any other rejection as if this listener had never existed.
  process.off("unhandledRejection", onUnhandled);
  void Promise.reject(reason);
}
