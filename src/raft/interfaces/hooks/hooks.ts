/**
 * Lists the hooks: what a state machine of this package can ask for beyond `StateMachine`. Each is optional, and none is public, so any
 * version can change them.
 */

import type { LogIndex } from "../../../core/types.ts";
import type { StateFiles } from "../state-files.ts";
import type { AppliedCommand, StateMachine } from "../state-machine.ts";
import type { Wait } from "../waiting.ts";
import type { Admission } from "./admission.ts";
import type { Announcer } from "./announcer.ts";
import type { Applying } from "./applying.ts";
import type { InSessions } from "./in-sessions.ts";
import type { Runner } from "./runner.ts";
import type { Serving } from "./serving.ts";
import type { Supervised } from "./supervised.ts";
import type { AgreedTime, Stamping } from "./wall-time.ts";

/** The hooks that the node calls. */
export interface NodeHooks {
  readonly admission?: Admission | undefined;
  readonly stamper?: Stamping | undefined;
  readonly applying?: Applying | undefined;
  /** The files of the tables, if they hold the whole state and `restore` passes its argument to them unchanged. */
  readonly files?: StateFiles | undefined;
  readonly announcer?: Announcer | undefined;
  readonly supervised?: Supervised | undefined;
  /** Requires `supervised`. */
  readonly runner?: Runner | undefined;
}

/** The hooks of the node, and those that `withClients` calls. */
export interface Hooks<Result = unknown> extends NodeHooks {
  readonly inSessions?: InSessions<Result> | undefined;
  readonly serving?: Serving | undefined;
}

/** A state machine as the node calls it. Every `StateMachine` is one, because all additions are optional. */
export interface ExtendedMachine<
  Result = unknown,
  Query = unknown,
  Answer = unknown,
> extends StateMachine<Result, Query, Answer> {
  /** The hooks travel with the state machine, because users pass it on alone. Make this a plain object, because wrappers copy it. */
  readonly raftHooks?: Hooks<Result> | undefined;
  /** Gets `maxBytes` only with `Applying.stopsEarly`. */
  apply(
    commands: readonly AppliedCommand[],
    maxBytes?: number,
  ): readonly Result[] | Promise<readonly Result[]>;
  query(
    query: Query,
    index?: LogIndex,
    agreedTime?: AgreedTime,
  ): Answer | Wait | Promise<Answer | Wait>;
}
