/** The codes and the properties that the store adds to `RaftError`. */

import { rejection, type RaftError } from "../../raft/errors.ts";

declare module "../../raft/errors.ts" {
  interface ErrorCodes {
    /** A member sends these errors inside a result or an answer. It fails a request only with a code of Raft, which every client knows. */
    readonly store:
      | "RAFT_NOT_READY"
      | "RAFT_COMMAND_FAILED"
      | "RAFT_JOB_FAILED"
      | "RAFT_UNKNOWN_JOB"
      | "RAFT_ID_IN_USE"
      | "RAFT_NO_RESULT"
      | "RAFT_NOT_PREPARED";
  }

  interface RaftError {
    /** The first 20 problems in the data. Only set if the code is `RAFT_INVALID_COMMAND` and a schema or an index refuses the data. */
    readonly issues?: readonly DataIssue[];
    /** 409 if a unique index has refused a write, and otherwise not set. Web frameworks use it as the status of their response. */
    readonly statusCode?: number;
  }
}

/** A part of some data that does not fit its schema. */
export interface DataIssue {
  readonly message: string;
  /** The names of the fields and the positions in arrays that lead to this part. */
  readonly path: readonly (string | number)[];
}

/** Creates the error for data that a schema or an index refuses. */
export function invalidData(message: string, issues: readonly DataIssue[]): RaftError {
  return Object.assign(rejection("RAFT_INVALID_COMMAND", message), { issues });
}
