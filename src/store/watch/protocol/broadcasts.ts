/** The requests of channels that are not durable. `member/broadcasts.ts` explains them. */

import { anyText, fields, natural, type Accepted } from "../../../raft/codec/rules.ts";
import { must, optional } from "../../../raft/util/check-options.ts";
import { command, resultOf, SETTING } from "../../protocol/declarations.ts";
import type { Bare } from "../../protocol/results.ts";
import { isKey, MAX_VALUE_LENGTH, textUpTo } from "../../protocol/values.ts";

export const channelName = must<string>(
  "a text of 1 to 256 characters",
  (name) => isKey(name) && name.length <= 256,
);

const cursor = fields({ stream: textUpTo(256), offset: natural });

/** A place in the stream of one term. `offset` counts the broadcasts of all channels before this place. */
export type Cursor = Accepted<typeof cursor>;

export const broadcastCommands = {
  /**
   * Sends messages, one in each line. `after` is any cursor that the client has got before. The leader keeps this command out of the
   * log, where it would be invalid. It fails with `RAFT_OWNERSHIP_LOST` if the cursor is too old. A `confirmation` must be newer than the calls.
   */
  broadcast: command({
    fields: {
      channel: channelName,
      lines: textUpTo(MAX_VALUE_LENGTH),
      after: cursor,
      confirmation: optional(fields({ id: anyText, term: natural })),
    },
    ...SETTING,
    result: resultOf<
      { readonly status: "sent"; readonly next: Cursor } | Bare<"invalid-command">
    >(),
    whenDiskIsFull: "accept",
  }),
};

export const broadcastQueries = {
  /** Waits for the messages after a cursor. Without a cursor, returns the end of the stream at once. */
  broadcasts: { channel: channelName, after: optional(cursor) },
};

export interface BroadcastsAnswer {
  readonly type: "broadcasts";
  /** The `lines` of each broadcast. */
  readonly found: readonly string[];
  /** Missing if messages may be lost, or the member no longer leads. */
  readonly next?: Cursor;
}
