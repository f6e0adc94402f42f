/** More calls than a real member with a slow state machine can serve. Disk, network and time are simulated. */

import { expect, onTestFinished, test } from "vitest";
import { RaftClient } from "../../../src/raft/client/client.ts";
import type { StateMachine } from "../../../src/raft/interfaces/state-machine.ts";
import { URGENT } from "../../../src/raft/protocol/requests.ts";
import { CommandLoad, CommandQueue } from "../../../src/raft/server/command-queue.ts";
import { withClients } from "../../../src/raft/server/with-clients.ts";
import { BOUNDS } from "../../../src/raft/util/bounds.ts";
import { QUEUE_TIMEOUT_PART } from "../../../src/raft/util/load-shedding.ts";
import { Scans } from "../../../src/store/member/scans.ts";
import { Cluster, type JournalOptions } from "../../support/cluster.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import {
  CLIENTS,
  COST_MS,
  expectToBear,
  refusalsOfQuiet,
  MIN_SUCCESSES,
  TIMEOUT_MS,
} from "../../support/overload.ts";
import { seededRandom } from "../../support/random.ts";

async function start(partsOf: (clock: ManualClock) => Partial<StateMachine>, count = 3) {
  const cluster: Cluster = Cluster.prepare({
    size: 1,
    node: () => withClients(machine, { clock }) as unknown as JournalOptions,
  });
  const {
    clock,
    network,
    ids: [id = ""],
  } = cluster;
  // The work keeps deferring callbacks, which would come before all timers.
  clock.defer = (callback) => void clock.setTimer(0, callback);
  const machine: StateMachine = {
    apply: (commands) => commands.map(() => 0),
    query: () => 0,
    snapshot: () => expect.unreachable(),
    restore: () => expect.unreachable(),
    ...partsOf(clock),
  };
  await cluster.boot(id);
  await cluster.leader();
  const clients = Array.from({ length: count }, (_, at) =>
    RaftClient.connect({
      endpoints: `${id}:1`,
      link: network.clientLink(`client ${at}`),
      clock,
      random: seededRandom(at),
      timeoutMs: TIMEOUT_MS,
    }),
  );
  onTestFinished(async () => {
    for (const client of clients) await clock.settle(client.close());
    await cluster.stop();
  });
  return {
    clock,
    log: cluster.log,
    clientOf: (at: number) => clients[at % clients.length] as RaftClient,
  };
}

function after<Value>(clock: ManualClock, delayMs: number, value: Value): Promise<Value> {
  return new Promise((resolve) => clock.setTimer(delayMs, () => resolve(value)));
}

test("the log gets only the commands that a slow apply finishes in time", async () => {
  let applied = 0;
  const { clock, log, clientOf } = await start((time) => ({
    apply(commands) {
      applied += commands.length;
      return after(
        time,
        COST_MS * commands.length,
        commands.map(() => 0),
      );
    },
  }));

  const succeeded = await expectToBear(clock, (at) => clientOf(at).propose(Uint8Array.of(1)));

  expect(applied).toBe(succeeded);
  expect(log.filter((line) => line.includes("RAFT_OVERLOADED"))).toHaveLength(1);
});

test("three times too many queries that block the member keep the full rate", async () => {
  const { clock, clientOf } = await start((time) => ({ query: () => time.leap(COST_MS) }));

  expect(await expectToBear(clock, (at) => clientOf(at).read())).toBeGreaterThan(MIN_SUCCESSES);
});

test("three times too many queries that take turns at the disk keep the full rate", async () => {
  const { clock, clientOf } = await start((time) => {
    const scans = new Scans(time, 1);
    return { query: () => scans.run(() => after(time, COST_MS, 0)) };
  });

  expect(await expectToBear(clock, (at) => clientOf(at).read())).toBeGreaterThan(MIN_SUCCESSES);
});

test.each<[string, (time: ManualClock) => Partial<StateMachine>]>([
  [
    "commands",
    (time) => ({ apply: (all) => after(time, COST_MS * all.length, [...all].fill(0 as never)) }),
  ],
  ["queries", (time) => ({ query: () => time.leap(COST_MS) })],
  [
    "queries that take turns at the disk",
    (time) => {
      const scans = new Scans(time, 1);
      return { query: () => scans.run(() => after(time, COST_MS, 0)) };
    },
  ],
])("a flood of %s refuses no call of a quiet client", async (kind, partsOf) => {
  const { clock, clientOf } = await start(partsOf, CLIENTS);

  const refused = await refusalsOfQuiet(clock, (at) =>
    kind === "commands" ? clientOf(at).propose(Uint8Array.of(1)) : clientOf(at).read(),
  );

  expect(refused).toBe(0);
});

/** Takes `COST_MS` for a command of `LARGE_BYTES`, and a hundredth of that for a small one. */
const LARGE_BYTES = 50_000;
const costBySize = (time: ManualClock): Partial<StateMachine> => ({
  apply(all) {
    const large = all.filter(({ payload }) => payload.length >= LARGE_BYTES).length;
    return after(time, COST_MS * (large + all.length / 100), [...all].fill(0 as never));
  },
});

test.each([1, 1100, 4000])(
  "a flood of large commands refuses none of a client that sends more, but only of %i bytes",
  async (bytes) => {
    const { clock, clientOf } = await start(costBySize, CLIENTS);
    const [large, small] = [new Uint8Array(LARGE_BYTES), new Uint8Array(bytes)];

    const refused = await refusalsOfQuiet(
      clock,
      (client, at) => clientOf(client).propose(at < 0 ? small : large),
      Array.from({ length: 200 }, (_, at) => 30 * at),
    );

    expect(refused).toBe(0);
  },
);

// With four such clients, each of the five senders of small commands has a share of 80 per second.
test.each([
  [100, 0],
  [100, 1],
  [50, 4],
])(
  "a flood of large commands refuses none of %i small ones per second, although %i clients send many more of those",
  async (rate, count) => {
    const { clock, clientOf } = await start(costBySize, CLIENTS);
    const [large, small] = [new Uint8Array(LARGE_BYTES), Uint8Array.of(1)];

    const refused = await refusalsOfQuiet(
      clock,
      (client, at) => {
        if (at < 0 || client >= count) return clientOf(client).propose(at < 0 ? small : large);
        return Promise.all(Array.from({ length: 20 }, () => clientOf(client).propose(small)));
      },
      Array.from({ length: 6 * rate }, (_, at) => (1000 * at) / rate),
    );

    expect(refused).toBe(0);
  },
);

test("a flood of large commands refuses no small one, although one client's are much larger", async () => {
  const { clock, clientOf } = await start(costBySize, CLIENTS);
  const [large, larger] = [new Uint8Array(LARGE_BYTES), new Uint8Array(4 * LARGE_BYTES)];

  const refused = await refusalsOfQuiet(
    clock,
    (client, at) =>
      clientOf(client).propose(at < 0 ? Uint8Array.of(1) : client === 0 ? larger : large),
    Array.from({ length: 200 }, (_, at) => 30 * at),
  );

  expect(refused).toBe(0);
});

test("a flood of small commands refuses no large one of a quiet client", async () => {
  const { clock, clientOf } = await start(
    (time) => ({ apply: (all) => after(time, COST_MS * all.length, [...all].fill(0 as never)) }),
    CLIENTS,
  );
  const [large, small] = [new Uint8Array(LARGE_BYTES), Uint8Array.of(1)];

  const refused = await refusalsOfQuiet(clock, (client, at) =>
    clientOf(client).propose(at < 0 ? large : small),
  );

  expect(refused).toBe(0);
});

test.each([1, 4, 7])(
  "a flood of large commands from %i clients and of slow, small ones from the others refuses none of a quiet client",
  async (count) => {
    const { clock, clientOf } = await start(
      (time) => ({ apply: (all) => after(time, COST_MS * all.length, [...all].fill(0 as never)) }),
      CLIENTS,
    );
    const [large, small] = [new Uint8Array(2 * LARGE_BYTES), Uint8Array.of(1)];

    const refused = await refusalsOfQuiet(
      clock,
      (client, at) => clientOf(client).propose(at < 0 || client < count ? large : small),
      Array.from({ length: 14 }, (_, at) => 500 * at),
    );

    expect(refused).toBe(0);
  },
);

test("small commands that pass large ones cannot fill the log, although they are as slow", async () => {
  let most = 0;
  const { clock, clientOf } = await start(
    (time) => ({
      apply(all) {
        // The window has adapted by then.
        if (time.now() > 4000) most = Math.max(most, all.length);
        return after(time, COST_MS * all.length, [...all].fill(0 as never));
      },
    }),
    CLIENTS,
  );
  const [large, small] = [new Uint8Array(4 * LARGE_BYTES), Uint8Array.of(1)];

  await refusalsOfQuiet(clock, (client) => {
    const commands = client < 6 ? [large] : Array.from({ length: 10 }, () => small);
    return Promise.all(commands.map((command) => clientOf(client).propose(command)));
  });

  expect(most * COST_MS).toBeLessThan(QUEUE_TIMEOUT_PART * TIMEOUT_MS);
});

test("the window of the log grows again if each command is slow because of the disk", () => {
  const load = new CommandLoad(BOUNDS);
  load.queues.add({} as never);

  for (let round = 0; round < 20; round += 1) {
    while (!load.isLogFull) load.logged += 1;
    for (; load.logged > 0; load.logged -= 1) load.onApplied(400 * round, 400 * (round + 1), 1);
  }

  load.logged = 1000;
  expect(load.isLogFull).toBe(false);
});

test("urgent commands do not keep the window of the log small if the disk is slow", async () => {
  const [clock, load] = [new ManualClock(), new CommandLoad(BOUNDS)];
  let [lastId, refused] = [0, 0];
  const queue: CommandQueue = new CommandQueue(load, clock, BOUNDS, {
    run(_, id) {
      queue.onLogged(id, 1);
      clock.setTimer(400, () => queue.onEnd(id, true));
    },
    fail: () => (refused += 1),
  });

  for (let round = 0; round < 200; round += 1) {
    for (const queueTimeoutMs of [URGENT, TIMEOUT_MS])
      queue.add(Uint8Array.of(1), (lastId += 1), { since: clock.now(), queueTimeoutMs });
    await clock.advance(50);
  }

  expect([refused, load.queues.size]).toEqual([0, 0]);
});

/** Queues commands with these sizes in KiB, one list for each connection. Returns the sizes of those that start when the full log gets empty. */
async function startedTogether(
  lists: readonly number[][],
  queueTimeoutMs: number,
): Promise<number[]> {
  const [clock, load, started] = [new ManualClock(), new CommandLoad(BOUNDS), [] as number[]];
  const timeout = { since: clock.now(), queueTimeoutMs, sender: { refusedAt: -Infinity } };
  const connect = (): CommandQueue => {
    const queue: CommandQueue = new CommandQueue(load, clock, BOUNDS, {
      run({ length }, id) {
        started.push(length / 1024);
        queue.onLogged(id, 256);
      },
      fail: () => expect.unreachable(),
    });
    return queue;
  };
  const filler = connect();
  filler.onLogged(0, 10_000);
  for (const sizes of lists) {
    const queue = connect();
    for (const [id, size] of sizes.entries()) queue.add(new Uint8Array(1024 * size), id, timeout);
  }
  filler.onEnd(0, false);
  await clock.advance(1);
  return started;
}

test("a client whose commands have different sizes gets further turns while there is room", async () => {
  const sizes = [300, 300, 300, 900, 900];

  expect(await startedTogether([sizes], TIMEOUT_MS)).toEqual(sizes);
});

test.each([TIMEOUT_MS, Infinity])(
  "small commands with a queue timeout of %d ms share a turn",
  async (queueTimeoutMs) => {
    const lists = [
      [1, 1, 1],
      [64, 64, 64],
    ];

    expect(await startedTogether(lists, queueTimeoutMs)).toEqual(lists.flat());
  },
);

test("one slow command does not shrink the window of an idle member", () => {
  const load = new CommandLoad(BOUNDS);
  load.logged = 1;

  load.onApplied(0, 250, 1);

  load.logged = 200;
  expect(load.isLogFull).toBe(false);
});
