/** The client's watch: the state of some keys, and then every change. */

import type { Calls } from "../../client/calls.ts";
import type { LogIndex } from "../../core/types.ts";
import { rejection } from "../../errors.ts";
import {
  abortSignal,
  checkOptions,
  integer,
  must,
  throwIfInvalid,
} from "../../util/check-options.ts";
import type { Rules } from "../../util/check-options.ts";
import { prefixRule } from "../protocol/changes-changes.ts";
import { isKey, MAX_KEY_LENGTH } from "../protocol/values.ts";
import { Events } from "./call-limit-events.ts";
import { ChangeReader } from "./watch.ts";
import type { KvEvent, Position } from "./watch.ts";

/** Options for `watch`: either a `key` or a `prefix`, and when the watch begins and ends. */
export type WatchOptions = (
  | { readonly key: string; readonly prefix?: undefined }
  /** The empty prefix selects all keys. */
  | { readonly prefix: string; readonly key?: undefined }
) & {
  /**
   * The `index` of an earlier event of the same cluster. The watch continues after it, without the state. If the member no longer has
   * all changes since then, the watch begins with the state.
   */
  readonly after?: LogIndex | undefined;
  /** Ends the watch, without an error. */
  readonly signal?: AbortSignal | undefined;
};

const characters = `${MAX_KEY_LENGTH} characters without a lone surrogate`;
const keyRule = must(`a text of 1 to ${characters}`, isKey);
const rules: Rules = { key: keyRule, prefix: prefixRule, after: integer(0), signal: abortSignal };

/** Throws `RAFT_INVALID_OPTION`, or `RAFT_STOPPED` if the client is closed. */
export function watch(calls: Calls, options: WatchOptions): AsyncIterableIterator<KvEvent> {
  checkOptions(options, rules);
  const { key, prefix, after, signal } = options;
  if ((key === undefined) === (prefix === undefined))
    throwIfInvalid(["a watch needs either a key or a prefix"]);
  if (calls.closing.aborted) throw rejection("RAFT_STOPPED", "the client is closed");
  const selection = { isPrefix: key === undefined, text: key ?? prefix ?? "" };
  const reader = new ChangeReader(calls, selection);
  return new Events(calls.closing, signal, (ending) => eventsOf(reader, after, ending));
}

async function* eventsOf(
  reader: ChangeReader,
  after: LogIndex | undefined,
  signal: AbortSignal,
): AsyncGenerator<KvEvent, undefined> {
  let position: Position | undefined =
    after === undefined ? undefined : { index: after, timeline: undefined };
  for (;;) {
    // The next request is only sent when the caller wants the next event, so a slow caller delays only itself.
    const step =
      position === undefined
        ? await reader.state({ signal })
        : await reader.next(position, true, { signal });
    const isNews = step.event.type === "state" || step.event.index !== position?.index;
    position = step.position;
    if (isNews) yield step.event;
  }
}
