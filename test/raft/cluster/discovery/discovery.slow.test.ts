/** Tests the option `discover` with real nodes in virtual time. A list of addresses stands for the name server. */

import { afterEach, describe, expect, onTestFinished, test, vi } from "vitest";
import { MemberClient } from "../../../../src/raft/client/index.ts";
import type { FirstState } from "../../../../src/raft/interfaces/state-machine.ts";
import type { Storage } from "../../../../src/raft/interfaces/storage.ts";
import type { ClientLink, PeerMessage } from "../../../../src/raft/interfaces/transport.ts";
import { ServedConnection } from "../../../../src/raft/server/served-connection.ts";
import { ClientServer } from "../../../../src/raft/server/server.ts";
import { MemoryDisk } from "../../../../src/raft/storage/memory.ts";
import { createSecret, streamTransport } from "../../../../src/raft/index.ts";
import { publicText } from "../../../../src/raft/util/logging.ts";
import type { JournalNode, JournalOptions } from "../../../support/cluster.ts";
import { watch } from "../../node/support/outcome.ts";
import { Journal } from "../../../support/journal.ts";
import {
  close,
  cluster,
  commands,
  bootstrap,
  bootstrapped,
  kill,
  listed,
  prepare,
  reset,
  roles,
  separate,
  start,
  voters,
  write,
} from "./instances.ts";

afterEach(() => cluster.stop());

const clustersOf = (nodes: readonly JournalNode[]) =>
  new Set(nodes.map((node) => node.status().clusterUid));
const clusters = () => clustersOf(cluster.running.map(({ node }) => node));

describe("rule 130: bootstrap", () => {
  test("instances wait for bootstrap, and then have one voter in each zone", async () => {
    await prepare("abcde", "xxxyz");
    await cluster.clock.advance(20_000);
    expect(clusters()).toEqual(new Set([""]));
    expect(cluster.node("c").status().waitingFor).toMatch(/"quorate bootstrap".* lost.* --backup/);

    await bootstrap("d");
    expect(cluster.node("d").status().members).toHaveLength(5);
    await cluster.clock.advance(3_000);

    expect(await roles()).toBe("ade+bc");
    await expect(bootstrap("b")).rejects.toThrow("there is a cluster already");
  });

  test.each([
    ["10.0.0.N:1", "[fd00::N]:1"],
    ["[fd00::N]:1", "10.0.0.N:1"],
  ])(
    "bootstrap needs all addresses like %s, but none of the other family",
    async (used, unused) => {
      await prepare("");
      for (const id of "1234") {
        await start(id, { address: used.replace("N", id) });
        listed.set(`unused ${id}`, unused.replace("N", id));
      }
      cluster.crash("4");
      await expect(bootstrap("1")).rejects.toThrow(`${used.replace("N", "4")} does not answer`);

      listed.delete("4");
      await bootstrap("1");

      expect(await roles()).toBe("123+");
    },
  );

  test("bootstrap changes nothing if an address is silent, or if there are too few instances", async () => {
    await prepare("abc");
    cluster.crash("c");
    await expect(bootstrap()).rejects.toThrow(
      /c:1 does not answer.*may have a cluster.*remove its address/,
    );
    listed.delete("c");
    await expect(bootstrap()).rejects.toMatchObject({
      code: "RAFT_CHANGE_UNSAFE",
      outcome: "rejected",
    });
    await cluster.clock.advance(20_000);
    expect(clusters()).toEqual(new Set([""]));
  });

  test.each([
    ["fails", () => Promise.reject(new Error("EAI_AGAIN")), "EAI_AGAIN"],
    ["hangs", () => new Promise<never>(() => undefined), "there is no answer"],
  ])(
    "a name whose look-up %s prevents a bootstrap, but hides no other address",
    async (_, lookUp, why) => {
      const resolve = async (address: string) => (address === "old:1" ? await lookUp() : [address]);
      const startWithName = (id: string) => {
        const transport = Object.assign(cluster.network.transport(`${id}:1`), { resolve });
        return start(id, { transport, discover: ["a:1", "b:1", "c:1", "old:1"] });
      };
      await prepare("bc");
      await startWithName("a");

      await expect(bootstrap("a")).rejects.toMatchObject({
        code: "RAFT_CHANGE_UNSAFE",
        message: expect.stringMatching(`^old:1 leads to no address: ${why}.*may have a cluster`),
      });
      expect(clusters()).toEqual(new Set([""]));

      await bootstrap("b");
      await startWithName("d");
      await cluster.clock.advance(20_000);
      expect(await roles()).toBe("abc+d");

      // The name may also hide a successor, for which the last instances wait three minutes.
      expect(Math.max(...(await close("abcd")))).toBeGreaterThan(170_000);
    },
  );

  test("a timeout does not ask for another attempt if only the leader is missing", async () => {
    await prepare("");
    let isLosing = true;
    for (const id of "abc") {
      const transport = cluster.network.transport(`${id}:1`);
      const send = transport.send.bind(transport);
      transport.send = (message) => {
        if (!isLosing || !message.type.includes("Vote")) send(message);
      };
      await start(id, { transport });
    }

    await expect(bootstrap()).rejects.toMatchObject({
      code: "RAFT_TIMEOUT",
      outcome: "unknown",
      message: expect.stringContaining(
        "the cluster is bootstrapped, but has no working leader yet",
      ),
    });

    isLosing = false;
    await write("first");
    expect(await roles()).toBe("abc+");
  });

  test("the reason for waiting stays the same if the name server shuffles its answer", async () => {
    await prepare("");
    const addresses = ["b:1", "c:1"];
    await start("a", { discover: () => [...addresses] });
    await cluster.clock.advance(5_000);
    const reason = cluster.node("a").status().waitingFor;

    addresses.reverse();
    await cluster.clock.advance(5_000);

    expect(reason).toMatch(/^b:1 does not answer.*c:1 does not answer.*quorate bootstrap/);
    expect(cluster.node("a").status().waitingFor).toBe(reason);
  });

  test.each<[string, JournalOptions]>([
    ["discover", { discover: () => Promise.reject(new Error("no registry at ann:password")) }],
    [
      "a transport",
      {
        discover: ["127.0.0.2:1"],
        transport: Object.assign(
          streamTransport({
            secret: createSecret(),
            dial: () => Promise.reject(new Error("unused")),
            listen: () => () => undefined,
          }),
          { identify: () => Promise.reject(new Error("no broker at ann:password")) },
        ),
      },
    ],
    ["a result of discover", { discover: () => ["ann:password"] }],
    [
      "dial",
      {
        discover: ["127.0.0.2:1"],
        transport: streamTransport({
          secret: createSecret(),
          dial: () => Promise.reject(new Error("no proxy at ann:password")),
          listen: () => () => undefined,
        }),
      },
    ],
  ])("the text of an error of %s is only for callers with credentials", async (_, options) => {
    await prepare("");
    await start("a", options);
    await cluster.clock.advance(5_000);

    const { waitingFor = "" } = cluster.node("a").status();

    expect(waitingFor).toContain("ann:password");
    expect(publicText(waitingFor)).toMatch(/see its log.*quorate bootstrap/);
    expect(publicText(waitingFor)).not.toContain("password");
  });

  test("a new instance says that the cluster has no leader, and that the others must keep running", async () => {
    await bootstrapped("abc");
    kill("b");
    kill("c");
    await cluster.clock.advance(2_000);
    await start("d");
    await cluster.clock.advance(5_000);
    expect(cluster.node("d").status().waitingFor).toBe("it is joining the cluster");

    await cluster.clock.advance(10_000);

    expect(cluster.node("d").status().waitingFor).toContain(
      "no leader: keep all instances running",
    );
  });

  test("an instance that waits long for its data raises no alarm if the leader pauses briefly", async () => {
    await bootstrapped("abc");
    const transport = cluster.network.transport("d:1");
    const send = transport.send.bind(transport);
    transport.send = (message) => {
      if (message.type === "Presence") send(message);
    };
    await start("d", { transport });
    await cluster.clock.advance(9_000);
    expect(await roles()).toBe("abc+d");

    separate((await cluster.leader()).id, "d");
    await cluster.clock.advance(6_000);

    expect(cluster.node("d").status().waitingFor).toBe("it is joining the cluster");
  });

  test("two requests with overlapping lists make at most one cluster", async () => {
    await prepare("c");
    await start("ab", { discover: ["a:1", "b:1", "c:1"] });
    await start("de", { discover: ["c:1", "d:1", "e:1"] });
    await cluster.clock.settle(
      Promise.allSettled(["a", "e"].map((id) => cluster.node(id).bootstrap())),
    );
    await cluster.clock.advance(20_000);
    expect([...clusters()].filter((uid) => uid !== "")).toHaveLength(1);
  });

  test.each(["b", "c"])(
    "bootstrap can be repeated if %s is replaced after the others have agreed",
    async (lost) => {
      await prepare("");
      const agreed = new Set<string>();
      reset({
        storage: (storage, id) => {
          const record = storage.recordBootstrap.bind(storage);
          storage.recordBootstrap = async (given) => {
            await record(given);
            if (agreed.add(id).size === 3 && listed.has(lost))
              separate(lost, "bcd".replace(lost, ""));
          };
          return storage;
        },
      });
      await start("bcd");
      const first = cluster
        .node("d")
        .bootstrap()
        .catch(() => undefined);
      await cluster.clock.until(() => agreed.size === 3);
      kill(lost);
      await cluster.clock.settle(first);
      await cluster.clock.advance(3_000);
      await start("a");

      await bootstrap("d").catch(() => undefined);
      await cluster.clock.advance(20_000);

      expect(await voters()).toBe("abcd".replace(lost, ""));
    },
  );

  test("an empty instance joins neither of two clusters", async () => {
    await bootstrapped("abc");
    await start("def", { discover: ["d:1", "e:1", "f:1"] });
    await bootstrap("d");
    await start("g");
    await cluster.clock.advance(40_000);
    expect(cluster.node("g").status()).toMatchObject({
      clusterUid: "",
      waitingFor: expect.stringContaining("join neither"),
    });
  });
});

const restore = (id: string, backup: FirstState | undefined) =>
  cluster.node(id).bootstrap({ backup });
const sizes = async () => (await commands()).map((command) => command?.length);
const clusterUids = () => [...clusters()].filter((uid) => uid !== "");
const hasCluster = (id: string) => cluster.node(id).status().clusterUid !== "";

const outcome = (call: Promise<void>) =>
  call.then(
    () => 1,
    () => 0,
  );

/** Lets b bootstrap a cluster, and returns when `isWanted` has refused a message of it for each of the others. */
async function bootstrapInPart(backup: FirstState, isWanted: (message: PeerMessage) => boolean) {
  await start("acd");
  const transport = cluster.network.transport("b:1");
  const [send, refused] = [transport.send.bind(transport), new Set<string>()];
  transport.send = (message) => (isWanted(message) ? send(message) : refused.add(message.to));
  await start("b", { transport });
  restore("b", backup).catch(() => undefined);
  await cluster.clock.until(() => refused.size === 3);
  await cluster.clock.advance(100);
  return () => void (transport.send = send);
}

const isEarly = (message: PeerMessage) => message.type !== "SnapshotChunk" || !message.done;

/** Starts three instances that serve clients. Returns a client of b, which hears nothing more from it once `link.isDeaf` is set. */
async function operator() {
  const { clock, network } = cluster;
  const hooks = { clock, parseQuery: () => undefined, toPlain: String, answerToPlain: String };
  await start("abc", {
    onClient: (host, peer) => new ServedConnection(new ClientServer(host, hooks), peer),
  });
  const inner = network.clientLink("operator");
  const link: ClientLink & { isDeaf: boolean } = {
    isDeaf: false,
    connect: (address, handler) =>
      inner.connect(address, {
        onFrame: (frame) => (link.isDeaf ? undefined : handler.onFrame(frame)),
        onClose: (error) => handler.onClose(error),
      }),
    close: () => inner.close(),
  };
  return { link, client: MemberClient.connect("b:1", { link, clock, timeoutMs: 2_000 }) };
}

describe("rule 133: bootstrap from a backup", () => {
  /** The instance c stores a bootstrap record only when this has resolved. */
  let slowRecord: Promise<void> | undefined;

  /** All instances except b store the last chunk of a snapshot only when this has resolved. */
  let slowChunk: Promise<void> | undefined;
  const receivers = new Set<string>();
  let chunkReadMs = 0;

  function withSlowDisk(storage: Storage, id: string): Storage {
    const stage = storage.stageChunk.bind(storage);
    storage.stageChunk = async (snapshot, chunk, bytes) => {
      if (id !== "b" && bytes.at(-1) === 0 && receivers.add(id)) await slowChunk;
      await stage(snapshot, chunk, bytes);
    };
    const read = storage.readChunk.bind(storage);
    storage.readChunk = async (snapshot, chunk) => {
      if (chunkReadMs > 0)
        await new Promise<void>((done) => cluster.clock.setTimer(chunkReadMs, done));
      return await read(snapshot, chunk);
    };
    const record = storage.recordBootstrap.bind(storage);
    storage.recordBootstrap = async (given) => {
      if (id === "c") await slowRecord;
      await record(given);
    };
    return storage;
  }

  /** Returns the backup of a cluster that has ended. Its state has several chunks, which can be read again and again. */
  async function backupOfLost() {
    slowRecord = slowChunk = undefined;
    receivers.clear();
    reset({ storage: withSlowDisk });
    await start("xyz");
    await bootstrap("x");
    await write("first");
    const large = "x".repeat(300_000);
    await write(large);
    const captured = await cluster.clock.settle((await cluster.leader()).capture());
    const parts: Uint8Array[] = [];
    for await (const chunk of captured.chunks) parts.push(chunk);
    for (const id of "xyz") kill(id);
    const chunks = {
      async *[Symbol.asyncIterator]() {
        yield* parts;
      },
    };
    return { ...captured, chunks };
  }

  test("any instance bootstraps the cluster, and the call resolves when three voters have the data", async () => {
    const backup = await backupOfLost();
    await start("abcd");

    await cluster.clock.settle(restore("c", backup));

    const { members, commitIndex, clusterUid } = cluster.node("c").status();
    const voting = members.filter(({ learner }) => !learner);
    expect(voting.map(({ id }) => cluster.node(id).status().lastApplied > backup.index)).toEqual([
      true,
      true,
      true,
    ]);
    expect(commitIndex).toBeGreaterThan(2 ** 32);
    expect(clusterUid).not.toBe(backup.clusterUid);
    kill("c");
    await write("next");
    expect(await sizes()).toEqual([5, 300_000, 4]);
  });

  test("a long restore shows its progress, and the waiting instances do not count as stalled", async () => {
    const backup = await backupOfLost();
    chunkReadMs = 20_000;
    await start("abc");

    const bootstrapping = restore("a", backup);
    await cluster.clock.advance(45_000);
    const { progress } = cluster.node("a").status();
    chunkReadMs = 0;
    await cluster.clock.settle(bootstrapping);

    expect(progress).toMatch(/^restores a snapshot: 262 kB of 393 kB, about 2\d s left$/);
    expect(cluster.log.join()).toContain("restores a snapshot: 131 kB of 393 kB, about 40 s left");
    expect(cluster.log.join()).not.toContain("MTU");
    expect(cluster.node("a").status().progress).toBeUndefined();
  });

  test("a broken upload, another state machine and an old instance change nothing", async () => {
    const backup = await backupOfLost();
    await start("abc");
    async function* broken(): AsyncGenerator<Uint8Array> {
      yield* backup.chunks;
      throw new Error("cut off");
    }
    const attempt = (changes: object) =>
      cluster.clock.settle(restore("b", { ...backup, ...changes }));

    await expect(attempt({ chunks: broken() })).rejects.toThrow("cut off");
    await expect(attempt({ stateMachine: "other" })).rejects.toMatchObject({
      code: "RAFT_WRONG_CLUSTER",
    });
    await expect(attempt({ index: undefined })).rejects.toMatchObject({
      code: "RAFT_INVALID_OPTION",
    });
    await cluster.clock.advance(10_000);
    expect(clusterUids()).toEqual([]);
    await start("x");
    await expect(attempt({})).rejects.toThrow("there is a cluster already, with x");
    kill("x");

    await attempt({});
    expect(await sizes()).toEqual([5, 300_000]);
  });

  test.each(
    [0, 1, 5, 20, 130].flatMap((ms) =>
      ["ae", "ea", "aa"].flatMap((ids) =>
        [true, false].map((isPlain) => [{ ms, ids, isPlain }, ms === 5 ? "" : ""] as const),
      ),
    ),
  )(
    "two requests make at most one cluster, which has the backup if that request succeeds: %o%s",
    async ({ ms, ids: [first = "", second = ""], isPlain }, _mark) => {
      const backup = await backupOfLost();
      await start("abcdef");
      const one = outcome(restore(first, backup));
      await cluster.clock.advance(ms);
      const other = outcome(restore(second, isPlain ? undefined : backup));
      const [won, otherWon] = await cluster.clock.settle(Promise.all([one, other]));
      await cluster.clock.advance(5_000);

      expect(clusterUids().length).toBeLessThanOrEqual(1);
      const restored = won + (isPlain ? 0 : otherWon);
      expect(restored).toBeLessThanOrEqual(1);
      const isRepeated = clusterUids().length === 0;
      if (isRepeated) await cluster.clock.settle(restore("d", backup));
      expect(await sizes()).toEqual(restored === 1 || isRepeated ? [5, 300_000] : []);
    },
  );

  test("a request that times out does not bootstrap an empty cluster afterwards", async () => {
    const backup = await backupOfLost();
    await start("abc");
    let resume: (() => void) | undefined;
    slowRecord = new Promise((resolve) => (resume = resolve));

    await expect(cluster.clock.settle(restore("a", backup))).rejects.toThrow("try again");
    resume?.();
    await cluster.clock.advance(10_000);

    expect(clusterUids()).toEqual([]);
  });

  test("an instance that is cut off with the backup accepts no write, and the others bootstrap again", async () => {
    const backup = await backupOfLost();
    await start("abcd");
    const first = restore("b", backup).catch((error: unknown) => error);
    await cluster.clock.until(() => hasCluster("b"));
    separate("b", "acd");
    listed.delete("b");
    expect(await cluster.clock.settle(first)).toMatchObject({
      code: "RAFT_TIMEOUT",
      outcome: "unknown",
    });

    await cluster.clock.settle(restore("d", backup));

    const lonely = cluster.clock.settle(cluster.node("b").propose(Buffer.from("lost")));
    await expect(lonely).rejects.toThrow("only one voter");
    kill("b");
    expect(await sizes()).toEqual([5, 300_000]);
  });

  test.each([true, false])(
    "instances that have received a part of a lost cluster bootstrap another one, with a backup: %s",
    async (hasBackup) => {
      const backup = await backupOfLost();
      await bootstrapInPart(backup, isEarly);
      kill("b");

      await cluster.clock.settle(restore("d", hasBackup ? backup : undefined));

      await write("next");
      expect(await sizes()).toEqual(hasBackup ? [5, 300_000, 4] : [4]);
    },
  );

  test("instances bootstrap no cluster while they store the last part of a lost one", async () => {
    const backup = await backupOfLost();
    let resume: (() => void) | undefined;
    slowChunk = new Promise((resolve) => (resume = resolve));
    await start("abcd");
    restore("b", backup).catch(() => undefined);
    await cluster.clock.until(() => receivers.size === 3);
    const lost = clusterUids();
    kill("b");

    await expect(bootstrap("d")).rejects.toThrow("d is receiving the data of b");
    resume?.();
    await cluster.clock.advance(5_000);

    expect([clusterUids(), ...["a", "c", "d"].map(hasCluster)]).toEqual([lost, true, true, true]);
  });

  test("the bootstrap goes on if the first entries for the other instances are lost", async () => {
    const heal = await bootstrapInPart(
      await backupOfLost(),
      ({ type }) => type !== "AppendEntries",
    );
    heal();
    await cluster.clock.advance(10_000);
    expect(await voters()).toHaveLength(3);
  });

  test("the call waits for instances that each need 28 s to restore the state", async () => {
    const backup = await backupOfLost();
    for (const id of "abc") {
      const stateMachine = new Journal();
      const load = stateMachine.restore.bind(stateMachine);
      stateMachine.restore = async (chunks) => {
        await new Promise<void>((done) => void cluster.clock.setTimer(28_000, done));
        await load(chunks);
      };
      await start(id, { stateMachine });
    }
    await cluster.clock.settle(restore("b", backup), 90_000);
    expect(await roles()).toBe("abc+");
  });

  test("a client's upload and its wait may last longer than its time limit", async () => {
    const backup = await backupOfLost();
    const { client } = await operator();
    async function* slow(): AsyncGenerator<Uint8Array> {
      yield* backup.chunks;
      await new Promise<void>((done) => void cluster.clock.setTimer(5_000, done));
    }
    const members = cluster.clock.settle(
      client.bootstrap({ backup: { ...backup, chunks: slow() } }),
    );
    expect((await members).map(({ learner }) => learner)).toEqual([false, false, false]);
  });

  test("a client whose upload must wait for a silent address learns why it is refused", async () => {
    const backup = await backupOfLost();
    const { client } = await operator();
    const transports = Object.getPrototypeOf(cluster.server("b").transport);
    const identify = vi.spyOn(transports, "identify").mockReturnValue(new Promise(() => undefined));
    onTestFinished(() => identify.mockRestore());

    await expect(cluster.clock.settle(client.bootstrap({ backup }))).rejects.toMatchObject({
      code: "RAFT_CHANGE_UNSAFE",
      message: expect.stringContaining("a:1 does not answer"),
    });
  });

  test.each([undefined, "b"])(
    "a client's repair ends if its instance is silent (id: %s)",
    async (id) => {
      reset();
      const { client, link } = await operator();
      await bootstrap();
      const repair = vi
        .spyOn(cluster.node("b"), "repair")
        .mockReturnValue(new Promise(() => undefined));
      const call = watch(client.repair(id));
      await cluster.clock.advance(60_000);
      expect([repair.mock.calls.length, call.state]).toEqual([1, "pending"]);

      link.isDeaf = true;
      await cluster.clock.advance(5_000);

      expect(call.value).toMatchObject({ code: "RAFT_TIMEOUT" });
    },
  );

  test.each(["RAFT_CONNECTION_LOST", "RAFT_TIMEOUT"])(
    "a client that loses its instance says that the bootstrap may go on: %s",
    async (code) => {
      const backup = await backupOfLost();
      const { client, link } = await operator();
      const bootstrapping = client.bootstrap({ backup }).catch((error: unknown) => error);
      await cluster.clock.until(() => hasCluster("b"));
      await cluster.clock.advance(100);

      if (code === "RAFT_TIMEOUT") link.isDeaf = true;
      else cluster.network.cut("operator", "b");

      const message = expect.stringContaining("the bootstrap may go on");
      const error = await cluster.clock.settle(bootstrapping, 5_000);
      expect(error).toMatchObject({ code, message, outcome: "unknown" });
    },
  );

  test("the bootstrap goes on if the instance restarts with the backup on its disk", async () => {
    const backup = await backupOfLost();
    await start("abc");
    restore("b", backup).catch(() => undefined);
    await cluster.clock.until(() => hasCluster("b"));
    cluster.crash("b");
    await start("b");
    await cluster.clock.advance(10_000);
    expect([await roles(), await sizes()]).toEqual(["abc+", [5, 300_000]]);
  });
});

test("bootstrap waits for instances that are slow to answer", async () => {
  await prepare("bc");
  const transport = cluster.network.transport("a:1");
  const identify = transport.identify.bind(transport);
  transport.identify = async (...all) => {
    const delayMs = 6 * cluster.node("b").state.options.electionTimeoutMs;
    await new Promise<void>((done) => void cluster.clock.setTimer(delayMs, done));
    return await identify(...all);
  };
  await start("a", { transport });

  await bootstrap("a");
  expect(await roles()).toBe("abc+");
});

test("an instance that has joined ignores another cluster on a connection from before", async () => {
  await bootstrapped("abc");
  const transport = cluster.network.transport("d:1");
  const started = vi.spyOn(transport, "start");
  await start("d", { transport });
  const handler = started.mock.calls[0]?.[1] ?? expect.fail();
  const [own, from] = [handler.introduce(), "x/12345678"];
  const other = { ...own, name: "x", nodeId: from, address: "x:1", clusterUid: "other" };
  expect(handler.admitPeer(other)).toBeUndefined();
  await cluster.clock.advance(3_000);
  const { currentTerm: term, log } = cluster.node("d").state;
  const [prevLog, index] = [{ term, index: log.lastIndex }, log.lastIndex + 1];

  const entries = [{ kind: "no-op", term, index, time: 0, encoded: undefined }] as const;
  const common = { from, to: own.nodeId, term, leaderCommit: 0 };
  handler.onMessage({ type: "AppendEntries", ...common, prevLog, entries });
  await write("second");

  expect(await commands()).toEqual(["first", "second"]);
});

test("an instance ignores another cluster from the moment at which it bootstraps its own", async () => {
  await prepare("ab");
  const transport = cluster.network.transport("c:1");
  const started = vi.spyOn(transport, "start");
  await start("c", { transport });
  const handler = started.mock.calls[0]?.[1] ?? expect.fail();
  const [own, from, receive] = [handler.introduce(), "x/12345678", handler.onMessage.bind(handler)];
  handler.admitPeer({ ...own, name: "x", nodeId: from, address: "x:1", clusterUid: "other" });
  // Entry 1 has the same term in all clusters.
  const [prevLog, term] = [{ term: 1, index: 1 }, 50];
  const entries = [{ kind: "no-op", term, index: 2, time: 0, encoded: undefined }] as const;
  const foreign = { from, to: own.nodeId, term, leaderCommit: 0, prevLog, entries };
  handler.onMessage = (message) => {
    receive(message);
    if (message.type === "Bootstrap" && message.state.clusterUid !== "")
      receive({ type: "AppendEntries", ...foreign });
  };

  await bootstrap("a");

  expect(cluster.node("c").status().currentTerm).toBeLessThan(term);
});

describe("rule 131: healing", () => {
  test("a killed leader is replaced within 15 s, and is not removed for good", async () => {
    await bootstrapped("abcd");
    const leader = await cluster.leader();
    kill(leader.id);
    await cluster.clock.advance(15_000);
    expect(await voters()).toBe("abcd".replace(leader.id, ""));
    const { currentTerm, failureTolerance } = (await cluster.leader()).status();
    expect(failureTolerance).toBe(1);

    await start(leader.id);
    await cluster.clock.advance(3_000);

    expect(await roles()).toBe(`${await voters()}+${leader.id}`);
    expect((await cluster.leader()).status().currentTerm).toBe(currentTerm);
    expect(await commands()).toEqual(["first"]);
  });

  test("a dead voter keeps its place until a new instance takes over", async () => {
    await bootstrapped("abc");
    kill("c");
    await cluster.clock.advance(100_000);
    expect(await roles()).toBe("abc+");
    expect((await cluster.leader()).status()).toMatchObject({
      failureTolerance: 0,
      waitingFor: "the voter c is unreachable: start another instance",
    });
    await start("d");
    await cluster.clock.advance(6_000);
    expect(await roles()).toBe("abd+");
  });

  test("pauses of four seconds and an empty answer of the name server change nothing", async () => {
    await bootstrapped("abcd");
    const [before, [, second = ""]] = [await roles(), await voters()];
    listed.clear();
    for (let pauses = 0; pauses < 3; pauses += 1) {
      cluster.crash(second);
      await cluster.clock.advance(4_000);
      await start(second);
      await cluster.clock.advance(1_000);
    }
    expect(await roles()).toBe(before);
  });

  test("only the side with a majority of the voters heals", async () => {
    await bootstrapped("abcdef");
    const [[cutOff = "", ...others], learners] = [await voters(), (await roles()).slice(4)];
    separate(cutOff + learners.slice(1), others.join("") + learners[0]);
    await cluster.clock.advance(15_000);
    expect(await voters()).toBe(
      [...others, learners[0]].toSorted((a = "", b = "") => a.localeCompare(b)).join(""),
    );
  });

  test("members find each other after all addresses have changed", async () => {
    await bootstrapped("abc");
    for (const id of "abc") kill(id);
    for (const id of "abc") await start(id, { address: `${id}:2` });
    await write("second");
    expect(await commands()).toEqual(["first", "second"]);
  });

  // Seen with Kubernetes 1.34.3: a restarted pod has a new address, and CoreDNS keeps its answers for 30 seconds.
  test("followers that have moved elect a leader at once, although the name server lags", async () => {
    await bootstrapped("abc");
    const { id: leader } = (await cluster.leader()).status();
    for (const id of "abc".replace(leader, "")) {
      kill(id);
      await start(id, { address: `${id}:2`, discover: ["a:1", "b:1", "c:1"] });
      await cluster.clock.advance(2_000);
    }
    const { lastIndex } = cluster.node(leader).status();
    await cluster.clock.advance(5_000);
    expect(cluster.node(leader).status().lastIndex).toBe(lastIndex);

    kill(leader);
    await cluster.clock.advance(2_000);

    expect(cluster.running.map(({ node }) => node.status().role)).toContain("leader");
  });

  test("the log gets each new address of a member that moves again and again", async () => {
    await bootstrapped("abc");
    const { id: leader } = (await cluster.leader()).status();
    const [moving = "", other = ""] = "abc".replace(leader, "");
    separate(moving, other);

    for (const address of [`${moving}:2`, `${moving}:3`]) {
      kill(moving);
      await start(moving, { address });
      await cluster.clock.advance(2_000);

      expect(
        cluster
          .node(other)
          .status()
          .members.map((each) => each.address),
      ).toContain(address);
    }
  });

  test("an operator's retry is still recognized after a member has moved", async () => {
    await bootstrapped("abcde");
    const [moving = "", removed = ""] = (await roles()).slice(4);
    const leader = await cluster.leader();
    const remove = (repeated: boolean) =>
      cluster.clock.settle(leader.changeMembers({ remove: [removed] }, { repeated }));
    kill(removed);
    await remove(false);
    kill(moving);
    await start(moving, { address: `${moving}:2` });
    await cluster.clock.advance(2_000);

    expect((await remove(true)).members).toHaveLength(4);
  });

  test("a new disk under an old name takes the place of the old disk", async () => {
    await bootstrapped("abc");
    kill("c");
    await start("c", {}, new MemoryDisk());
    await cluster.clock.advance(13_000);
    expect([await roles(), await commands()]).toEqual(["abc+", ["first"]]);
  });

  test("a silent learner is dropped after a minute", async () => {
    await bootstrapped("abcd");
    kill((await roles()).slice(4));
    await cluster.clock.advance(62_000);
    expect(await roles()).toMatch(/^...\+$/);
  });
});

describe("rule 132: leaving", () => {
  test("ten deployments replace all instances at once, and the configuration does not grow", async () => {
    await bootstrapped("abc");
    let old = "abc";
    for (const ids of ["def", "ghi", "jkl", "mno", "pqr", "stu", "vwx", "ABC", "DEF", "GHI"]) {
      await start(ids);
      expect(Math.max(...(await close(old)))).toBeLessThan(3_000);
      await write(ids);
      old = ids;
    }
    expect([await roles(), (await commands()).length]).toEqual(["GHI+", 11]);
    expect(
      (await cluster.leader()).state.configurations.at(-1)?.configuration.removed,
    ).toBeUndefined();
  });

  test("a new instance repeats a lost report before a voter stops without it", async () => {
    await bootstrapped("abc");
    const transport = cluster.network.transport("d:1");
    const send = vi.spyOn(transport, "send").mockImplementation(() => undefined);
    await start("d", { transport });
    while (send.mock.calls.length === 0) await cluster.clock.advance(5);
    send.mockRestore();
    await close("c");
    expect(await roles()).toBe("abd+");
  });

  test("voters that leave together outlast some seconds without a leader, as on a host that is busy with their successors", async () => {
    await bootstrapped("abc");
    await cluster.clock.advance(10_000);
    await start("def");
    separate("a", "bcdef");
    separate("b", "cdef");
    cluster.clock.setTimer(4_000, () => cluster.network.healAll());
    await close("abc");
    await cluster.clock.advance(11_000);
    expect(clusters()).not.toContain("");
    expect([await roles(), await commands()]).toEqual(["def+", ["first"]]);
  });

  test("a voter that has just restarted waits for a leader, and then hands over its vote", async () => {
    await bootstrapped("abc");
    await start("d");
    await cluster.clock.advance(3_000);
    for (const id of "abc") kill(id);
    await start("a");
    let hasLeft = false;
    const leaving = cluster
      .node("a")
      .leave()
      .then(() => (hasLeft = true));
    await cluster.clock.advance(4_000);
    expect(hasLeft).toBe(false);

    await start("bc");
    await cluster.clock.settle(leaving);
    await cluster.clock.advance(3_000);
    expect(await voters()).toBe("bcd");
  });

  test("a voter waits only ten seconds for a successor that has the log, but applies it slowly", async () => {
    await bootstrapped("abc");
    await start("d", { stateMachine: new Journal({ clock: cluster.clock, applyMs: 40_000 }) });
    await cluster.clock.advance(1_000);
    expect((await close("c"))[0]).toBeCloseTo(10_000, -3);
    expect(await roles()).toBe("abd+");
    await cluster.clock.advance(40_000);
  });

  test("all instances stop within 15 s, and work again with their disks", async () => {
    await bootstrapped("abcde");
    expect(Math.max(...(await close("abcde")))).toBeLessThan(15_000);
    await start("abcde");
    await write("second");
    await cluster.clock.advance(5_000);
    expect(await roles()).toMatch(/^...\+..$/);
    expect(await commands()).toEqual(["first", "second"]);
  });
});
