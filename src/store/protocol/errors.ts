/** The codes and the properties that the store adds to `RaftError`. */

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
    /** 409 if a unique index has refused a write, and otherwise not set. Web frameworks use it as the status of their response. */
    readonly statusCode?: number;
  }
}
