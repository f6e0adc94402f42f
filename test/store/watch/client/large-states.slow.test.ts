/** Tests of a state that the client reads in several pages while it changes. */

import { expect, test } from "vitest";
import { encodeSessionCommand } from "../../../../src/raft/codec/sessions.ts";
import { encodeCommand } from "../../../../src/store/protocol/commands.ts";
import type { KeyOperation } from "../../../../src/store/keys/protocol/keys.ts";
import { fromStored, type PlainValue } from "../../../../src/store/protocol/values.ts";
import type { WatchEvent } from "../../../../src/store/watch/client/watch.ts";
import { compareText } from "../../../../src/raft/codec/text.ts";
import { seededRandom } from "../../../support/random.ts";
import { failure, outcome, setUp } from "../../support/client.ts";
import type { FakeCluster } from "../../support/fake-cluster.ts";

type Content = Map<string, PlainValue>;

/** Number of keys. A page has at most 1,000. */
const KEYS = 4500;

const LARGE = "x".repeat(400_000);

/** Sets and deletes random keys, also while a client reads. Remembers each operation by its log index. */
class Writer {
  /** Number of further queries after which more than 1 MiB is written to another key. */
  bursts = 0;
  readonly #cluster: FakeCluster;
  readonly #random: () => number;
  readonly #history: [index: number, operation: KeyOperation][] = [];

  constructor(cluster: FakeCluster, seed: number) {
    this.#cluster = cluster;
    this.#random = seededRandom(seed);
    const { stateMachine } = cluster.store;
    cluster.store = {
      ...cluster.store,
      stateMachine: {
        name: stateMachine.name,
        apply: (commands) => stateMachine.apply(commands),
        snapshot: () => stateMachine.snapshot(),
        restore: (chunks) => stateMachine.restore(chunks),
        query: (query, index) => {
          const answer = stateMachine.query(query, index);
          this.write(20);
          if (this.bursts > 0) this.#burst();
          return answer;
        },
      },
    };
  }

  write(count: number): void {
    for (let n = 0; n < count; n += 1) {
      const key = `k/${Math.floor(this.#random() * KEYS)}`;
      this.#apply(this.#random() < 0.3 ? { type: "delete", key } : { type: "put", key, value: n });
    }
  }

  fill(): void {
    for (let n = 0; n < KEYS; n += 1) this.#apply({ type: "put", key: `k/${n}`, value: "first" });
  }

  /** Returns the content of the store at a log index. */
  contentAt(index: number): Content {
    const content: Content = new Map();
    for (const [at, operation] of this.#history) {
      if (at > index) break;
      if (operation.type === "put") content.set(operation.key, fromStored(operation.value));
      else content.delete(operation.key);
    }
    return content;
  }

  #burst(): void {
    this.bursts -= 1;
    for (let n = 0; n < 3; n += 1) this.#apply({ type: "put", key: "other", value: LARGE });
  }

  #apply(operation: KeyOperation): void {
    this.#cluster.apply(encodeSessionCommand({ type: "plain", payload: encodeCommand(operation) }));
    this.#history.push([this.#cluster.index, operation]);
  }
}

const sorted = (content: Content): unknown =>
  [...content].toSorted(([left], [right]) => compareText(left, right));

test.each([1, 2, 3])(
  "a watch has the content of the store at every index that it reports (seed %i)",
  async (seed) => {
    const { clock, cluster, client } = setUp();
    const writer = new Writer(cluster, seed);
    writer.fill();
    const events = client.watch({ prefix: "k/" });
    const content: Content = new Map();
    for (let count = 0; count < 10; count += 1) {
      const event = (await outcome(clock, events.next())).value as WatchEvent;
      const keys = event.changes.map(({ key }) => key);
      expect(event.type).toBe(count === 0 ? "state" : "changes");
      if (event.type === "state") expect(keys).toEqual(keys.toSorted(compareText));
      for (const { type, key, value } of event.changes) {
        if (type === "put") content.set(key, value);
        else expect(content.delete(key)).toBe(true);
      }
      expect(sorted(content)).toEqual(sorted(writer.contentAt(event.index)));
    }
    await client.close();
  },
);

/** Returns a store that forgets the changes between any two of the next 100 queries. */
function forgetful() {
  const setup = setUp({}, { watchHistoryBytes: 2 ** 20 });
  const writer = new Writer(setup.cluster, 1);
  writer.fill();
  writer.bursts = 100;
  return { ...setup, writer };
}

test("a cache and a watch reject if the changes between two pages are forgotten each time", async () => {
  const { clock, client } = forgetful();

  const calls = [client.cache({ prefix: "k/" }), client.watch({ prefix: "k/" }).next()];

  for (const error of await Promise.all(calls.map((call) => failure(clock, call)))) {
    expect(error.code).toBe("RAFT_OVERLOADED");
    expect(error.message).toContain("watchHistoryBytes");
  }
  await client.close();
});

test("a watch delivers the state after a burst of writes has ended", async () => {
  const { clock, client, writer } = forgetful();
  const loading = client.watch({ prefix: "k/" }).next();
  await clock.advance(2000);

  expect(writer.bursts).toBeGreaterThan(50);
  writer.bursts = 0;

  const { index, changes } = (await outcome(clock, loading)).value as WatchEvent;
  const expected = sorted(writer.contentAt(index)) as [string, PlainValue][];
  expect(changes.map(({ key, value }) => [key, value])).toEqual(
    expected.filter(([key]) => key !== "other"),
  );
  await client.close();
});
