/** Tests of `RaftError` and its helpers. */

import { once } from "node:events";
import { connect, type LookupFunction } from "node:net";
import { expect, test } from "vitest";
import { isRaftError, messageOf, RaftError } from "../../src/raft/errors.ts";

/** Resolves each name to an IPv4 and an IPv6 address. */
const lookup: LookupFunction = (_host, _options, callback) =>
  callback(null, [
    { address: "127.0.0.1", family: 4 },
    { address: "::1", family: 6 },
  ]);

test("messageOf lists the errors of all addresses if a host has several", async () => {
  // No server listens on this port.
  const [error] = await once(connect({ host: "two.example", port: 1, lookup }), "error");

  expect(messageOf(error)).toMatch(/127\.0\.0\.1:1, connect E\w+ ::1:1/);
  expect(messageOf(new AggregateError([new Error("one")], "all of them"))).toBe("all of them");
});

test("an aborted call has the name AbortError, as programs for Node expect", () => {
  expect(new RaftError("RAFT_ABORTED", "aborted").name).toBe("AbortError");
  expect(new RaftError("RAFT_STOPPED", "stopped").name).toBe("RaftError");
});

test("an error says nothing about a command unless it has an outcome", () => {
  expect(new RaftError("RAFT_CORRUPT", "damaged").outcome).toBeUndefined();
});

test("isRaftError looks at the code, so that it recognizes errors of another copy of the package", () => {
  const other = Object.assign(new Error("stopped"), { code: "RAFT_STOPPED" });
  expect([isRaftError(other), isRaftError(other, "RAFT_STOPPED")]).toEqual([true, true]);
  expect(isRaftError(other, "RAFT_ABORTED")).toBe(false);
  expect(isRaftError(Object.assign(new Error("no file"), { code: "ENOENT" }))).toBe(false);
  expect(isRaftError({ code: "RAFT_STOPPED" })).toBe(false);
});
