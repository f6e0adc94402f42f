/** The name of the store's state machine, and calls that insist on it. */

import { Calls } from "../client/calls.ts";
import type { ConnectOptions } from "../client/options.ts";
import type { Rules } from "../util/check-options.ts";

/** It is in every data folder and every backup of the store, so it must never change. */
export const STORE_NAME = "quorate/kv";

/** Returns calls that refuse the members of other state machines. Takes the arguments of `Calls`. */
export function storeCalls(options: ConnectOptions, moreRules: Rules = {}): Calls {
  return new Calls(options, moreRules, STORE_NAME);
}
