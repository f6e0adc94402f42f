/** Readers that wait for the same changes share one poll. */

import { expect, test } from "vitest";
import { SharedPolls } from "../../../../src/store/watch/client/shared-polls.ts";
import { outcome, setUp } from "../../support/client.ts";

interface Answer {
  readonly bytes: number;
}

/** Returns polls whose requests the test answers. */
function pollsByHand() {
  const { clock } = setUp();
  const polls = new SharedPolls<Answer>(clock);
  const sent: PromiseWithResolvers<Answer>[] = [];
  const join = (name: string, signal?: AbortSignal) =>
    polls.join(name, signal, (given) => {
      const request = Promise.withResolvers<Answer>();
      given?.addEventListener("abort", () => request.reject(new Error("aborted")));
      sent.push(request);
      return request.promise;
    });
  return { clock, sent, join };
}

test("readers of the same changes send one request, and a reader after its answer sends a new one", async () => {
  const { sent, join } = pollsByHand();
  const readers = [join("a"), join("a"), join("b")];

  for (const [bytes, { resolve }] of sent.entries()) resolve({ bytes });

  expect(await Promise.all(readers)).toEqual([{ bytes: 0 }, { bytes: 0 }, { bytes: 1 }]);
  void join("a");
  expect(sent).toHaveLength(3);
});

test("if the first reader leaves, the request is sent again for the readers that stay", async () => {
  const { sent, join } = pollsByHand();
  const leaving = new AbortController();
  const [first, second, third] = [join("a", leaving.signal), join("a", leaving.signal), join("a")];

  leaving.abort();

  await expect(first).rejects.toMatchObject({ code: "RAFT_ABORTED" });
  await expect(second).rejects.toMatchObject({ code: "RAFT_ABORTED" });
  expect(sent).toHaveLength(2);
  sent[1]?.resolve({ bytes: 7 });
  expect(await third).toEqual({ bytes: 7 });
});

test("an error of the request rejects all of its readers, and the next reader sends a new one", async () => {
  const { sent, join } = pollsByHand();
  const readers = Promise.allSettled([join("a"), join("a")]);

  sent[0]?.reject("refused");

  expect(await readers).toMatchObject([{ reason: "refused" }, { reason: "refused" }]);
  void join("a");
  expect(sent).toHaveLength(2);
});

test("a large answer wakes its readers in different turns of the event loop", async () => {
  const { clock, sent, join } = pollsByHand();
  const [first, second] = [join("a"), join("a")];

  sent[0]?.resolve({ bytes: 2 ** 20 });

  await first;
  expect(await Promise.race([second, Promise.resolve("waits")])).toBe("waits");
  expect(await outcome(clock, second)).toEqual({ bytes: 2 ** 20 });
});

test("watches that share a poll get their own values, and one that ends does not end the others", async () => {
  const { clock, client } = setUp();
  const watches = [1, 2, 3].map(() => client.watch({ prefix: "a/" }));
  await outcome(clock, Promise.all(watches.map((each) => each.next())));
  const events = Promise.all(watches.map((each) => each.next()));
  await outcome(clock, client.get("other"));

  await watches[0]?.return?.();
  await outcome(clock, client.put("a/1", { list: [1] }));

  const [ended, ...others] = await outcome(clock, events);
  const values = others.map((each) =>
    each.done === true ? undefined : each.value.changes[0]?.value,
  );
  expect(ended?.done).toBe(true);
  expect(values).toEqual([{ list: [1] }, { list: [1] }]);
  expect(values[0]).not.toBe(values[1]);
});
