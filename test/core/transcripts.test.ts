/**
 * Each script is compared with its file in `transcripts/`, which shows every message after every step. So a change of the protocol is a diff.
 * `npx vitest run test/core/transcripts.test.ts -u` rewrites the files. Each test also asserts its outcome, which a rewrite cannot hide.
 */

import { expect, test } from "vitest";
import { activeOn, changeOf, type Letters } from "./support/change.ts";
import { ELECTION_MS, type Server } from "./support/server.ts";
import { Transcript } from "./support/transcript.ts";

const fileOf = (name: string): string => `transcripts/${name}.txt`;
const propose = (server: Server) => server.propose("x");
const changeMembers = (letters: Letters) => (server: Server) =>
  server.step({ type: "changeMembers", change: changeOf(letters), repeated: false });

/** The clocks of the other servers stand still, so that the script needs no heartbeats between them. */
function timeOutAlone(server: Server): void {
  server.now += 2 * ELECTION_MS;
  server.step({ type: "tick" });
}

/** The algorithm as the paper has it. */
const PLAIN = { preVote: false, checkQuorum: false };

test("a server wins an election, and commits a command (sections 5.2 and 5.3)", async () => {
  const run = new Transcript();

  run.timeOut("a");
  run.step("a gets a command", "a", propose);
  run.heartbeat("a");

  expect(run.server("c").applied.at(-1)).toEqual({ index: 2, command: "x" });
  await expect(run.text).toMatchFileSnapshot(fileOf("election"));
});

test("a split vote elects no leader, and the next term does (section 5.2)", async () => {
  const run = new Transcript({ voters: "abcd", options: PLAIN });

  run.lose(
    "a reaches only b, and d only c",
    ({ from, to }) => "ab".includes(from) !== "ab".includes(to),
  );
  run.timeOut("a");
  run.tick("d times out at the same moment", "d", 0);
  run.heal();
  run.timeOut("d", "d times out again");

  expect(run.server("d").state).toMatchObject({ role: "leader", currentTerm: 2 });
  await expect(run.text).toMatchFileSnapshot(fileOf("split-vote"));
});

test("a server that was cut off does not depose the leader (thesis 9.6)", async () => {
  const run = new Transcript({ leader: "a" });

  run.isolate("c");
  run.step("c times out, and keeps its term", "c", timeOutAlone);
  run.heal();
  run.step("c asks again, but a and b know a leader", "c", timeOutAlone);
  expect(run.server("c").role).toBe("pre-candidate");
  run.heartbeat("a");

  expect(run.server("c").state).toMatchObject({ role: "follower", currentTerm: 1 });
  await expect(run.text).toMatchFileSnapshot(fileOf("pre-vote"));
});

test("a new leader fills a short log and replaces conflicting entries (figure 7)", async () => {
  const servers = {
    a: { log: [1, 1, 4, 4, 5] },
    b: { log: [1], term: 5 },
    c: { log: [1, 1, 2, 2, 3, 3], term: 5 },
  };
  const run = new Transcript({ servers, options: PLAIN });

  run.timeOut("a");

  expect(run.server("c").entryAt(3)?.term).toBe(4);
  await expect(run.text).toMatchFileSnapshot(fileOf("log-repair"));
});

test("an entry of an earlier term is not committed by a majority, and can be replaced (figure 8)", async () => {
  const old = { log: [1, 2], term: 3, commit: 1 };
  const short = { ...old, log: [1] };
  const servers = { a: old, b: old, c: short, d: short, e: { log: [1, 3], commit: 1 } };
  // Each message carries one entry, so that the old entry can arrive without the new no-op entry.
  const run = new Transcript({
    voters: "abcde",
    servers,
    options: { ...PLAIN, maxAppendBytes: 1 },
  });

  run.lose("a does not reach d and e, and c gets no entry after 2/2", ({ to }) =>
    to === "c" ? run.server("c").lastIndex === 2 : "de".includes(to),
  );
  run.timeOut("a", "a is elected, and copies 2/2 to a majority, but must not commit it");
  expect(run.server("c").entryAt(2)?.term).toBe(2);
  expect(run.server("a").state.commitIndex).toBe(1);
  run.isolate("a");
  run.timeOut("e", "e times out, but term 4 is taken");
  run.timeOut("e", "e is elected, and replaces 2/2");

  expect(run.server("c").entryAt(2)?.term).toBe(3);
  await expect(run.text).toMatchFileSnapshot(fileOf("figure-8"));
});

test("a follower gets a snapshot if the entries that it lacks are compacted (section 7)", async () => {
  const run = new Transcript({ leader: "a" });

  run.isolate("c");
  run.step("a gets two commands", "a", (a) => a.propose("x", "y"));
  run.step("a takes a snapshot, and compacts its log", "a", (a) => a.snapshot());
  run.heal();
  run.step("a gets a command", "a", propose);

  expect(run.server("c").state.snapshot.lastIncluded.index).toBe(3);
  await expect(run.text).toMatchFileSnapshot(fileOf("snapshot"));
});

test("a voter is replaced through a joint configuration (section 6)", async () => {
  const run = new Transcript({ leader: "a", blank: "d" });

  run.step(
    "a is asked to replace c by d: it logs the request, lets d catch up, and then switches",
    "a",
    changeMembers({ add: "d", remove: "c" }),
  );
  run.heartbeat("a");

  expect(activeOn(run.server("a"))).toBe("abd");
  await expect(run.text).toMatchFileSnapshot(fileOf("joint-change"));
});

test("a leader brings its successor up to date before it hands over (thesis 3.10)", async () => {
  const run = new Transcript({ leader: "a" });

  run.isolate("b");
  run.step("a gets a command", "a", propose);
  run.heal();
  run.step("a is asked to hand over to b, and then gets a command", "a", (a) =>
    propose(a.step({ type: "transfer", target: "b" })),
  );
  run.heartbeat("a");

  expect(run.server("b").role).toBe("leader");
  await expect(run.text).toMatchFileSnapshot(fileOf("transfer"));
});

test("a read waits until a majority has confirmed the leader (thesis 6.4)", async () => {
  const run = new Transcript({ leader: "a" });

  run.step("a gets a read", "a", (a) => a.read(1));
  run.step("b gets a read, and its request confirms a, because the two are a majority", "b", (b) =>
    b.read(2),
  );
  run.isolate("a");
  run.step("a gets a read, and cannot answer it", "a", (a) => a.read(3));

  expect(run.text.match(/\w: read at 1/g)).toEqual(["a: read at 1", "b: read at 1"]);
  await expect(run.text).toMatchFileSnapshot(fileOf("read-index"));
});

test("a leader answers reads without messages until its lease ends (thesis 6.4.1)", async () => {
  const run = new Transcript({ leader: "a" });

  run.step("a gets a read that allows a lease, and asks for promises", "a", (a) => a.read(1, true));
  run.isolate("a");
  run.step("a answers the next read from its lease", "a", (a) => a.read(2, true));
  run.tick("Half an election timeout passes", "a", ELECTION_MS / 2);
  run.step("a gets a read, but its lease has ended", "a", (a) => a.read(3, true));

  expect(run.text.match(/a: read at 1/g)).toHaveLength(2);
  await expect(run.text).toMatchFileSnapshot(fileOf("lease"));
});

test("a leader that hears from no majority steps down (thesis 6.2)", async () => {
  const run = new Transcript({ leader: "a" });

  run.isolate("a");
  run.tick("An election timeout passes", "a", ELECTION_MS);
  run.tick("Another one passes without any answer", "a", ELECTION_MS);
  run.step("a gets a command", "a", propose);

  expect(run.server("a").role).toBe("follower");
  await expect(run.text).toMatchFileSnapshot(fileOf("check-quorum"));
});

test("a learner gets the log, but counts for no majority (thesis 4.2.1)", async () => {
  const run = new Transcript({ leader: "a", voters: "ab", blank: "c" });

  run.step("a is asked to add the learner c", "a", changeMembers({ learners: "c" }));
  run.isolate("b");
  run.step("a gets a command, and the copy on c does not commit it", "a", propose);
  run.timeOut("c", "c hears nothing for a long time, and starts no election");

  expect(run.server("a").state.commitIndex).toBe(run.server("c").lastIndex - 1);
  await expect(run.text).toMatchFileSnapshot(fileOf("learner"));
});
