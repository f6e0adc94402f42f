/** Tests `RaftNode.propose` and `submit` on a member that also serves clients. */

import { describe, expect, onTestFinished, test } from "vitest";
import { RaftClient } from "../../../src/raft/client/client.ts";
import { withClients } from "../../../src/raft/server/with-clients.ts";
import type { RaftError } from "../../../src/raft/errors.ts";
import type { CompletionHandler } from "../../../src/raft/interfaces/results.ts";
import type { AppliedCommand, StateMachine } from "../../../src/raft/interfaces/state-machine.ts";
import { kvStore } from "../../../src/store/member/kv-store.ts";
import type { NodeOptions, RaftNode } from "../../../src/raft/node/node.ts";
import { failure, outcome } from "../../store/support/client.ts";
import { Cluster } from "../../support/cluster.ts";
import { ManualClock } from "../../support/manual-clock.ts";

/** Adds the first byte of each command, and returns what `resultOf` makes of the total. */
class Sum<Result> implements StateMachine<Result, undefined, number> {
  total = 0;
  readonly #resultOf: (total: number) => Result;

  constructor(resultOf: (total: number) => Result) {
    this.#resultOf = resultOf;
  }

  apply(commands: readonly AppliedCommand[]): readonly Result[] {
    return commands.map(({ payload }) => this.#resultOf((this.total += payload[0] ?? 0)));
  }

  query(): number {
    return this.total;
  }

  async *snapshot(): AsyncGenerator<Uint8Array> {
    yield Uint8Array.of(this.total);
  }

  async restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    for await (const chunk of chunks) this.total = chunk[0] ?? 0;
  }
}

type Served<Result, Query, Answer> = Pick<
  NodeOptions<Result, Query, Answer>,
  "stateMachine" | "onClient"
>;

const clock = new ManualClock();

/** Starts the only member of a cluster, and a client. */
async function start<Result, Query, Answer>(served: Served<Result, Query, Answer>) {
  const cluster = await Cluster.start({ size: 1, clock, node: served });
  const node = cluster.node("n1");
  const client = RaftClient.connect(cluster.clientOptions());
  onTestFinished(() => outcome(clock, client.close()).then(() => cluster.stop()));
  await outcome(clock, node.waitForLeader());
  return { node, client };
}

/** Passes a command to `submit`. Resolves with the result, or with the error. */
function submitted(node: Pick<RaftNode, "submit">, command: Uint8Array): Promise<unknown> {
  return new Promise((resolve) => {
    const handler: CompletionHandler<unknown> = {
      completed: (requestId, _, result) => resolve({ requestId, result }),
      failed: (requestId, error: RaftError) => resolve({ requestId, error }),
    };
    node.submit(command, handler, 7);
  });
}

describe("commands of the member's own process", () => {
  test("propose and submit return the result of the state machine between commands of a client", async () => {
    const { node, client } = await start(withClients(new Sum((total) => total), { clock }));

    const first = await outcome(clock, client.propose(Uint8Array.of(1)));
    const { index, result } = await outcome(clock, node.propose(Uint8Array.of(2)));
    const third = await outcome(clock, submitted(node, Uint8Array.of(3)));
    const last = await outcome(clock, client.propose(Uint8Array.of(4)));

    const total: number = result;
    expect([first.result, total, last.result]).toEqual([1, 3, 10]);
    expect(third).toEqual({ requestId: 7, result: 6 });
    expect([index, last.index]).toEqual([first.index + 1, first.index + 3]);
  });

  test("propose returns the same object as the state machine, also if it is not plain data", async () => {
    const value = new Map([[Symbol("key"), () => 1n]]);
    const { node, client } = await start(withClients(new Sum(() => value), { clock }));

    expect((await outcome(clock, node.propose(Uint8Array.of(1)))).result).toBe(value);
    const error = await failure(clock, client.propose(Uint8Array.of(1)));
    expect(error).toMatchObject({ code: "RAFT_APPLY_FAILED", outcome: "unknown" });
    expect((await outcome(clock, node.read())).answer).toBe(2);
  });

  test("propose rejects with RAFT_APPLY_FAILED if the state machine throws", async () => {
    const broken = new Sum((): number => {
      throw new Error("broken");
    });
    const { node } = await start(withClients(broken, { clock }));

    const error = await failure(clock, node.propose(Uint8Array.of(1)));
    expect(error).toMatchObject({ code: "RAFT_APPLY_FAILED", outcome: "unknown" });
    expect(error.message).toContain("broken");
  });

  test("propose and submit refuse a command that is not a Uint8Array", async () => {
    const { node } = await start(withClients(new Sum((total) => total), { clock }));
    const text = "text" as unknown as Uint8Array;
    const refusal = { code: "RAFT_INVALID_COMMAND", outcome: "rejected" };

    expect(await failure(clock, node.propose(text))).toMatchObject(refusal);
    expect(await outcome(clock, submitted(node, text))).toMatchObject({ error: refusal });
  });

  test("the key-value store refuses propose and submit, and names the client to use", async () => {
    const { node } = await start(kvStore({ clock }));
    const before = node.status().lastIndex;
    const refusal = {
      code: "RAFT_INVALID_COMMAND",
      outcome: "rejected",
      message: "the key-value store accepts only commands of a Client",
    };

    expect(await failure(clock, node.propose(Uint8Array.of(0)))).toMatchObject(refusal);
    expect(await outcome(clock, submitted(node, Uint8Array.of(0)))).toMatchObject({
      requestId: 7,
      error: refusal,
    });
    expect(node.status().lastIndex).toBe(before);
  });
});
