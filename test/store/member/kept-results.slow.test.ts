/** Tests which results the sessions keep, and how expensive a snapshot of them is. */

import * as fc from "fast-check";
import { expect, test } from "vitest";
import { encodeCommand, type StoreCommand } from "../../../src/store/protocol/commands.ts";
import { encodeSessionCommand, type SessionResult } from "../../../src/raft/codec/sessions.ts";
import { StoreMachine } from "../../../src/store/member/state-machine.ts";
import { withSessions, type LoggedResult } from "../../../src/raft/server/sessions.ts";
import type { AppliedCommand, StateMachine } from "../../../src/raft/interfaces/state-machine.ts";
import { BOUNDS } from "../../../src/raft/util/bounds.ts";

const KIB = 1024;
const MIB = 1024 * KIB;
const KEY = 7n;

type Machine = StateMachine<LoggedResult<string>, undefined, number>;

/** Answers each command with a text of the length that the command names. Counts the executed commands. */
class Echo implements StateMachine<string, undefined, number> {
  executed = 0;

  apply(commands: readonly AppliedCommand[]): readonly string[] {
    this.executed += commands.length;
    return commands.map(({ payload }) => "x".repeat(Number(Buffer.from(payload).toString())));
  }

  query(): number {
    return this.executed;
  }

  async *snapshot(): AsyncGenerator<Uint8Array> {
    yield Buffer.from(String(this.executed));
  }

  async restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    this.executed = Number(await bytesOf(chunks));
  }
}

/** Returns a command for `Echo`. */
function resultOf(bytes: number): Uint8Array {
  return Buffer.from(String(bytes));
}

async function bytesOf(chunks: AsyncIterable<Uint8Array>): Promise<Buffer> {
  const all: Uint8Array[] = [];
  for await (const chunk of chunks) all.push(chunk);
  return Buffer.concat(all);
}

function logOf(payloads: readonly Uint8Array[], first = 1): AppliedCommand[] {
  return payloads.map((payload, at) => ({ index: first + at, term: 1, time: 0, payload }));
}

function open(): Uint8Array {
  return encodeSessionCommand({ type: "open", sessionKey: KEY });
}

function numbered(
  sessionId: number,
  sequence: number,
  payload: Uint8Array,
  lowestOutstanding = 1,
): Uint8Array {
  const place = { sessionKey: KEY, sessionId, sequence, lowestOutstanding };
  return encodeSessionCommand({ type: "command", ...place, payload });
}

test("a snapshot contains only the last large results if fifty clients have crashed after receiving one", async () => {
  const machine = withSessions(new StoreMachine());
  const clients = Array.from({ length: 50 }, (_, at) => at + 1);
  const put = encodeCommand({ type: "put", key: "k", value: "x".repeat(MIB) });
  const swap: StoreCommand = {
    type: "compare-and-set",
    key: "k",
    expected: { type: "absent" },
    value: 1,
  };
  const attempts = clients.map((id) => numbered(id, 1, encodeCommand(swap)));
  await machine.apply(logOf(clients.map(open)));
  await machine.apply(logOf([encodeSessionCommand({ type: "plain", payload: put })], 51));

  const first = await machine.apply(logOf(attempts, 52));
  const again = await machine.apply(logOf(attempts, 102));

  expect(first.map(summary)).toEqual(clients.map((_, at) => `applied at ${52 + at}`));
  expect(summary(again[0])).toBe("refused: result-forgotten");
  expect(summary(again[49])).toBe("applied at 101");
  expect((await bytesOf(machine.snapshot())).length).toBeLessThan(18 * MIB);
});

/** Describes an outcome without its value, so that a failed comparison does not print the value. */
function summary(result: unknown): string | undefined {
  const outcome = result as SessionResult<unknown> | undefined;
  if (outcome?.type === "applied") return `applied at ${outcome.index}`;
  return outcome?.type === "refused" ? `refused: ${outcome.reason}` : outcome?.type;
}

test("results above 64 bytes are kept as long as they and all later ones have at most 16 MiB together", async () => {
  const machine = withSessions(new Echo());
  const attempts = [65, 64, 16 * MIB - 65, 65].map((bytes, at) =>
    numbered(1, at + 1, resultOf(bytes)),
  );
  await machine.apply(logOf([open(), ...attempts.slice(0, 3)]));
  const full = await machine.apply(logOf(attempts.slice(0, 3), 5));
  await machine.apply(logOf(attempts.slice(3), 8));
  const exceeded = await machine.apply(logOf(attempts, 9));

  const applied = ["applied at 2", "applied at 3", "applied at 4"];
  expect(full.map(summary)).toEqual(applied);
  const forgotten = "refused: result-forgotten";
  expect(exceeded.map(summary)).toEqual([forgotten, ...applied.slice(1), "applied at 8"]);
});

test("a large result is deleted when its client no longer waits for it, and when its session ends", async () => {
  const machine = withSessions(new Echo());
  const large = resultOf(255 * KIB);
  await machine.apply(logOf([open(), open()]));
  await machine.apply(logOf([numbered(1, 1, large), numbered(2, 1, large)], 3));
  expect((await bytesOf(machine.snapshot())).length).toBeGreaterThan(510 * KIB);

  // The second client sends its command again, and both commands are in the same batch.
  const close = encodeSessionCommand({ type: "close", sessionKey: KEY, sessionId: 2 });
  const answers = await machine.apply(
    logOf([numbered(1, 2, large, 2), numbered(2, 1, large), numbered(1, 3, large, 3), close], 5),
  );
  expect(answers.map(summary)).toEqual(["applied at 5", "applied at 4", "applied at 7", "closed"]);
  expect((await bytesOf(machine.snapshot())).length).toBeLessThan(300 * KIB);
});

test("the kept results do not depend on batches and restarts, and no copy is executed", async () => {
  const step = fc.oneof(
    {
      weight: 6,
      arbitrary: fc.record({ session: fc.nat(2), sequence: fc.integer({ min: 1, max: 9 }) }),
    },
    { weight: 1, arbitrary: fc.constant("close" as const) },
  );
  const bounds = { ...BOUNDS, keptResultBytes: 4 * MIB };
  const create = (): Machine => withSessions(new Echo(), {}, undefined, bounds);
  const history = fc.record({
    steps: fc.array(step, { minLength: 10, maxLength: 60 }),
    cuts: fc.array(fc.integer({ min: 1, max: 12 }), { minLength: 1, maxLength: 10 }),
  });
  await fc.assert(
    fc.property(history, async ({ steps, cuts }) => {
      const payloads = steps.map((each, at) => {
        if (each === "close")
          return encodeSessionCommand({ type: "close", sessionKey: KEY, sessionId: 3 });
        const { session, sequence } = each;
        // Some results are small. The others have up to 765 KiB, so that not all are kept.
        const payload = resultOf((sequence % 4) * 255 * KIB);
        return numbered(session + 1, sequence, payload, at > 40 ? sequence : 1);
      });
      const log = logOf([open(), open(), open(), ...payloads]);

      const alone = create();
      const expected: SessionResult<string>[] = [];
      for (const command of log)
        expected.push(...((await alone.apply([command])) as SessionResult<string>[]));

      let machine = create();
      const results: LoggedResult<string>[] = [];
      for (let at = 0, cut = 0; at < log.length; cut += 1) {
        const size = cuts[cut % cuts.length] ?? 1;
        results.push(...(await machine.apply(log.slice(at, at + size))));
        at += size;
        const restored = create();
        await restored.restore(machine.snapshot());
        machine = restored;
      }

      expect(results.map(summary)).toEqual(expected.map(summary));
      const executed = expected.filter(
        (each, at) => each.type === "applied" && each.index === at + 1,
      );
      expect(await machine.query(undefined)).toBe(executed.length);
      const [left, right] = [await bytesOf(machine.snapshot()), await bytesOf(alone.snapshot())];
      expect(left.equals(right)).toBe(true);
    }),
    { numRuns: 12 },
  );
});

test("a snapshot shows the sessions at its index, even if they are used while it is being read", async () => {
  const machine = withSessions(new Echo(), { maxSessions: 3000 });
  const ids = Array.from({ length: 3000 }, (_, at) => at + 1);
  await machine.apply(logOf(ids.map(open)));
  await machine.apply(
    logOf(
      ids.map((id) => numbered(id, 1, resultOf(id % 3 === 0 ? KIB : 0))),
      3001,
    ),
  );
  const expected = await bytesOf(machine.snapshot());

  const chunks: Uint8Array[] = [];
  let index = 6000;
  for await (const chunk of machine.snapshot()) {
    chunks.push(chunk);
    const busy = ids.filter((id) => id % 7 === chunks.length % 7);
    const payloads = busy.flatMap((id) => [
      numbered(id, 1 + chunks.length, resultOf(KIB), chunks.length),
      id % 2 === 0
        ? open()
        : encodeSessionCommand({ type: "close", sessionKey: KEY, sessionId: id }),
    ]);
    await machine.apply(logOf(payloads, index + 1));
    index += payloads.length;
  }

  expect(chunks.length).toBeGreaterThan(10);
  expect(Buffer.concat(chunks).equals(expected)).toBe(true);
});

/** Returns the maximum number of results that a single step of a snapshot encodes. */
async function maxResultsPerStep(sessions: number): Promise<number> {
  let encoded = 0;
  const counting = (text: string) => ({
    get text(): string {
      encoded += 1;
      return text;
    },
  });
  const machine = withSessions(new Echo(), { keep: counting as never, maxSessions: sessions });
  const ids = Array.from({ length: sessions }, (_, at) => at + 1);
  await machine.apply(logOf(ids.map(open)));
  await machine.apply(
    logOf(
      ids.map((id) => numbered(id, 1, resultOf(0))),
      sessions + 1,
    ),
  );

  encoded = 0;
  const chunks = machine.snapshot()[Symbol.asyncIterator]();
  let max = 0;
  for (let step = await chunks.next(); step.done !== true; step = await chunks.next()) {
    max = Math.max(max, encoded);
    encoded = 0;
  }
  return max;
}

test("a step of a snapshot encodes a limited number of results, however many sessions there are", async () => {
  const [few, many] = [await maxResultsPerStep(3000), await maxResultsPerStep(30_000)];

  expect(few).toBeGreaterThan(0);
  expect(many).toBeLessThan(6000);
});
