/** The changes of keys, and the query with which a client asks a member for them. */

import type { LogIndex } from "../../core/types.ts";
import { integer, trueOrFalse } from "../../util/check-options.ts";
import { MAX_KEY_LENGTH, textUpTo } from "./values.ts";
import type { KvValue } from "./values.ts";

/** A change of a key. */
export type KvChange =
  | {
      readonly type: "put";
      readonly key: string;
      readonly value: KvValue;
      /** Log index of the change. */
      readonly index: LogIndex;
    }
  | {
      /** The key was deleted by a command, or has expired. */
      readonly type: "delete" | "expire";
      readonly key: string;
      readonly value: undefined;
      readonly index: LogIndex;
    };

/** All changes of some keys after one log index, up to and including another one. */
export interface Changes {
  readonly index: LogIndex;
  /** In log order. A key appears at most once per log index. */
  readonly changes: readonly KvChange[];
}

/** A single key, or all keys that begin with a prefix. */
export interface Selection {
  readonly isPrefix: boolean;
  readonly text: string;
}

/** Asks for the changes of the selected keys after a log index. */
export interface ChangesQuery extends Selection {
  readonly type: "changes";
  readonly after: LogIndex;
  /** Whether the answer can wait for the next change. */
  readonly wait: boolean;
}

/** The answer, as `change-codec.ts` describes it. */
export interface ChangesAnswer {
  readonly type: "changes";
  readonly encoded: Uint8Array;
}

/** The empty prefix selects all keys. */
export const prefixRule = textUpTo(MAX_KEY_LENGTH);

/** The rules of a `ChangesQuery`. */
export const changeQueries = {
  changes: { after: integer(0), isPrefix: trueOrFalse, text: prefixRule, wait: trueOrFalse },
};
