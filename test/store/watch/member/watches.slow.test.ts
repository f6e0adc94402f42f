/** Tests of the polls that wait at a member. */

import { expect, test } from "vitest";
import type { Wait } from "../../../../src/raft/interfaces/waiting.ts";
import { changesFrom } from "../../../../src/store/watch/protocol/changes.ts";
import type {
  Changes,
  ChangesAnswer,
  Selection,
} from "../../../../src/store/watch/protocol/changes.ts";
import { PROGRESS_EVERY_MS } from "../../../../src/store/watch/member/waiting-polls.ts";
import { Watches } from "../../../../src/store/watch/member/watches.ts";
import { ManualClock } from "../../../support/manual-clock.ts";
import { answerOf } from "../../../support/waits.ts";

class Member {
  readonly clock = new ManualClock();
  readonly watches = new Watches(this.clock);
  index = 0;

  /** Applies one command, which sets these keys. */
  put(keys: readonly string[], value = "v"): void {
    this.index += 1;
    const { index } = this;
    this.watches.onChanges(keys.map((key) => ({ type: "put", key, value, index })));
    this.watches.onApplied(index);
  }

  /** Polls for the changes after the last log index. */
  poll(selection: Partial<Selection>, after = this.index): Poll {
    const query = {
      type: "changes",
      after,
      wait: true,
      isPrefix: true,
      text: "",
      ...selection,
    } as const;
    this.watches.onApplied(this.index);
    return new Poll(() => this.watches.query(query));
  }
}

class Poll {
  encoded: Uint8Array | undefined;
  wait: Wait | undefined;

  constructor(ask: () => ChangesAnswer | Wait | Promise<Wait>) {
    void answerOf(ask, (wait) => (this.wait = wait)).then(
      ({ encoded }) => (this.encoded = encoded),
    );
  }

  /** The keys in the answer, or `"waiting"`, or `"lost"` if it says that the member lacks changes. */
  get keys(): readonly string[] | string {
    if (this.encoded === undefined) return "waiting";
    return this.answer?.changes.map(({ key }) => key) ?? "lost";
  }

  get answer(): Changes | undefined {
    return changesFrom(this.encoded);
  }
}

test("a change ends the polls for its key and for all of its prefixes, and no others", async () => {
  const member = new Member();
  const prefixes = ["", "a", "a/", "a/1", "a/12", "b", "a/2"];
  const byPrefix = prefixes.map((text) => member.poll({ text }));
  const byKey = ["a/1", "a/", "a/12"].map((text) => member.poll({ text, isPrefix: false }));
  member.put(["a/1"]);
  await member.clock.advance(0);
  const [hit, miss] = [["a/1"], "waiting"];
  expect(byPrefix.map(({ keys }) => keys)).toEqual([hit, hit, hit, hit, miss, miss, miss]);
  expect(byKey.map(({ keys }) => keys)).toEqual([hit, miss, miss]);
});

test("an answer to many polls for the same keys is encoded once", async () => {
  const member = new Member();
  const polls = Array.from({ length: 1000 }, () => member.poll({ text: "a", isPrefix: false }));
  member.put(["a"]);
  await member.clock.advance(0);
  expect(polls[0]?.keys).toEqual(["a"]);
  expect(new Set(polls.map(({ encoded }) => encoded)).size).toBe(1);
});

test("an answer has all changes of a log index", async () => {
  const member = new Member();
  const poll = member.poll({ text: "a" });
  member.put(["a/1", "b", "a/2"]);
  await member.clock.advance(0);
  expect(poll.answer).toMatchObject({ index: 1, changes: [{ key: "a/1" }, { key: "a/2" }] });
});

test("a poll without changes ends after 10 s, and its position advances", async () => {
  const member = new Member();
  const poll = member.poll({ text: "a" });
  member.put(["b"]);
  await member.clock.advance(PROGRESS_EVERY_MS - 1);
  expect(poll.keys).toBe("waiting");
  await member.clock.advance(1);
  expect(poll.answer).toEqual({ index: 1, changes: [] });
  expect(member.clock.timers).toBe(0);
});

test("a poll ends early if its position could soon be forgotten", async () => {
  const member = new Member();
  const poll = member.poll({ text: "a" });
  const write = (count: number): void => {
    for (let n = 0; n < count; n += 1) member.put(Array(1024).fill("b".repeat(1024)));
  };
  write(3);
  await member.clock.advance(0);
  expect(poll.keys).toBe("waiting");
  write(2);
  await member.clock.advance(0);
  expect(poll.answer?.index).toBe(4);
});

test("a poll is lost when the member receives another state", async () => {
  const member = new Member();
  member.put(["a"]);
  member.watches.onRestored();
  member.index = 10;
  const poll = member.poll({ text: "b" }, 1);
  await member.clock.advance(0);
  expect(poll.keys).toBe("lost");
  const [former, current] = [member.poll({}, 9), member.poll({}, 10)];
  member.put(["a"]);
  await member.clock.advance(0);
  expect([former.keys, current.keys]).toEqual(["lost", ["a"]]);
});

test("a poll from a position that the log does not have is lost", async () => {
  const member = new Member();
  member.put(["a"]);
  const poll = member.poll({}, 2);
  await member.clock.advance(0);
  expect(poll.keys).toBe("lost");
});

test("a poll that is cancelled leaves no timer, and does not disturb others for the same keys", async () => {
  const member = new Member();
  const [gone, staying, alone] = [member.poll({}), member.poll({}), member.poll({ text: "b" })];
  await member.clock.advance(0);
  gone.wait?.cancel();
  alone.wait?.cancel();
  member.put(["a"]);
  await member.clock.advance(0);
  expect([gone.keys, staying.keys, member.clock.timers]).toEqual(["waiting", ["a"], 0]);
});

test("a poll that ends while its key is being changed misses nothing, and does not disturb other polls", async () => {
  const member = new Member();
  const ending = member.poll({ text: "a" });
  await member.clock.advance(PROGRESS_EVERY_MS / 2);
  const other = member.poll({ text: "b" });

  member.watches.onChanges([{ type: "put", key: "a", value: "v", index: 1 }]);
  await member.clock.advance(PROGRESS_EVERY_MS / 2);
  expect(ending.answer).toEqual({ index: 0, changes: [] });

  member.index = 1;
  member.watches.onApplied(1);
  const next = member.poll({ text: "a" }, 0);
  member.put(["b"]);
  await member.clock.advance(0);
  expect([next.keys, other.keys]).toEqual([["a"], ["b"]]);
});

test("the event loop handles other events while many polls get a large answer", async () => {
  const member = new Member();
  const polls = Array.from({ length: 100 }, () => member.poll({ text: "a" }));
  member.put(["a"], "x".repeat(1024 * 1024));
  const late = Array.from({ length: 100 }, () => member.poll({ text: "a" }, 0));
  const answered = (): number =>
    [...polls, ...late].filter(({ encoded }) => encoded !== undefined).length;
  const counts: number[] = [];
  const count = (): void => {
    counts.push(answered());
    if (answered() < 200) member.clock.defer(count);
  };
  member.clock.defer(count);
  await member.clock.advance(0);
  const steps = counts.map((each, at) => each - (counts[at - 1] ?? 0));
  expect(Math.max(...steps)).toBeLessThan(10);
  expect(answered()).toBe(200);
});

test("the polls for many prefixes of one large value all get the change", async () => {
  const member = new Member();
  const key = "k".repeat(40);
  const polls = Array.from({ length: 40 }, (_, length) =>
    member.poll({ text: key.slice(0, length) }),
  );

  member.put([key], "v".repeat(2 ** 20));
  await member.clock.settle();

  expect(polls.map(({ keys }) => keys)).toEqual(polls.map(() => [key]));
});

test.each(["runs", "has restarted"])(
  "large values of other keys neither end a poll nor cost its place, if the member %s",
  async (how) => {
    const member = new Member();
    let save: (() => readonly Uint8Array[]) | undefined;
    const keep = (next: typeof save) => [save?.() ?? [], (save = next)][0];
    member.watches.onRestored(0, { keep } as never);
    const idle = member.poll({ text: "idle" });
    member.put(["early"]);
    for (let n = 0; n < 20; n += 1) member.put(["b"], "x".repeat(1024 * 1024));
    member.put(["late"]);
    if (how === "has restarted") member.watches.onRestored(member.index, { keep } as never);

    const polls = ["idle", "early", "late"].map((text) => member.poll({ text }, 0));
    await member.clock.advance(0);

    expect([idle, ...polls].map(({ keys }) => keys)).toEqual([
      "waiting",
      "waiting",
      "lost",
      ["late"],
    ]);
    expect(polls[2]?.answer?.changes).toMatchObject([{ type: "put", value: "v" }]);
  },
);

test("many polls without changes end in steps", async () => {
  const member = new Member();
  const polls = Array.from({ length: 100 }, (_, n) => member.poll({ text: String(n) }));
  const ended = (): number => polls.filter(({ keys }) => keys !== "waiting").length;
  await member.clock.advance(PROGRESS_EVERY_MS);
  expect(ended()).toBe(20);
  await member.clock.advance(40);
  expect(ended()).toBe(100);
});

test("no poll waits for its step until its position is forgotten", async () => {
  const member = new Member();
  const polls = Array.from({ length: 100 }, (_, n) => member.poll({ text: String(n) }));
  for (let n = 0; n < 7; n += 1) member.put(Array(1024).fill("b".repeat(1024)));
  await member.clock.advance(0);
  expect(polls.filter(({ keys }) => keys === "waiting")).toEqual([]);
});
