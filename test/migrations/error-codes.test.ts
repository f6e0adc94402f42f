import { expect, test } from "vitest";
import { errorWith } from "../../src/store/modules/protocol/error-fields.ts";

test.each([
  ["RAFT_FULL", "RAFT_LIMIT_REACHED"],
  ["RAFT_LOST", "RAFT_OWNERSHIP_LOST"],
  ["RAFT_NOT_ADMITTED", "RAFT_UNAVAILABLE"],
  ["RAFT_OTHER_RELEASE", "RAFT_VERSION_MISMATCH"],
  ["RAFT_REPLACED", "RAFT_PROPOSAL_DROPPED"],
])("a stored error with the preview's code %s is revived with %s, also as a cause", (code, now) => {
  const cause = { $error: true, name: "RaftError", message: "inner", code };

  const error = errorWith("RaftError", "outer", { code, cause, note: code });

  expect(error).toMatchObject({ code: now, cause: { code: now }, note: code });
});
