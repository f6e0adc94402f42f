/**
 * Runs the code of modules so that each `AsyncLocalStorage` is empty. Node has no call that leaves all stores. It can only return to the
 * context of an earlier moment, and the moment at which this file is loaded may belong to a request.
 */

import { AsyncResource, createHook } from "node:async_hooks";
import { IS_NODE } from "../../../raft/util/runtime.ts";

let empty = new AsyncResource("quorate");
let capturing: Promise<void> | undefined;

/** Must be called before modules run. Takes one turn of the event loop, once. Until then, `withoutContext` shows the context of the import. */
export function prepareEmptyContext(): Promise<void> {
  return (capturing ??= IS_NODE ? captureEmptyContext() : Promise.resolve());
}

/** Calls `run` with empty stores, which stay empty after an `await`. `node:vm` must not interrupt this call itself. */
export function withoutContext<Value>(run: () => Value): Value {
  return empty.runInAsyncScope(run);
}

/** Node calls a `destroy` hook in no context. The callbacks of timers, ports and imports all inherit one. */
function captureEmptyContext(): Promise<void> {
  const { promise, resolve } = Promise.withResolvers<void>();
  // The hook alone does not make the event loop turn, and a test may have replaced the timers.
  const { port1, port2 } = new MessageChannel();
  port1.on("message", () => undefined);
  port2.postMessage("turn");
  const destroy = (): void => {
    hook.disable();
    port1.close();
    empty = new AsyncResource("quorate");
    resolve();
  };
  const hook = createHook({ destroy, trackPromises: false }).enable();
  new AsyncResource("quorate").emitDestroy();
  return promise;
}
