/** Tests that `replicate` opens the data of each recorded build, and understands its clients. The tests use only public behaviour. */

import { linkSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, onTestFinished, test } from "vitest";
import { RaftClient } from "../../src/raft/client/index.ts";
import * as build from "../../src/raft/index.ts";
import { bootstrapCluster, readBackup } from "../../src/tools/admin/index.ts";
import { freePorts, temporaryFolder } from "../tools/cli/support.ts";
import { applyOf, archives, BATCH, eachValue } from "./definitions.ts";
import { placeIn, PLACES, sumIn, type Place } from "./programs.ts";
import { PREVIEW, recordedVersions, ROOT } from "./recording.ts";
import { contentOf, copyOf, QUIET, replicateRecordingOf } from "./replicate-recording.ts";

const { replicate, jsonCommand, Refusal } = build;
const { first, second } = archives(Refusal);

/** The preview's program after the step in the changelog. */
const apply = applyOf(first.commands);
const upgradedPreview = {
  ...second,
  commands: { apply },
  previous: { ...first, commands: { apply } },
};

/** Starts the recorded program of a version, which is closed after the test. */
async function start(version: string, options: object) {
  const definition = version === PREVIEW ? upgradedPreview : second;
  const member = await replicate({ ...(definition as typeof second), ...QUIET, ...options });
  onTestFinished(() => member.close());
  const propose = member.propose as (name: string, input?: unknown) => Promise<unknown>;
  const call: typeof propose = (name, input) =>
    version === PREVIEW ? propose("apply", [name, input]) : propose(name, input);
  return { ...member, call };
}

/** Reads the state, and then runs two commands that depend on what a read cannot show. */
async function examine({ read, call, version }: Awaited<ReturnType<typeof start>>) {
  const state = await read(({ shared: { holes, frozen }, ...rest }) => ({
    ...rest,
    holes,
    frozen,
  }));
  return {
    ...state,
    order: Object.keys(state.values["first"] as object),
    version: await version(),
    touched: await call("touch"),
    hasFenceRisen: Number(await call("add", 1)) > state.fence,
  };
}

/** Returns what `examine` must find in a recorded folder. */
function recorded(version: string, folder: string) {
  const { fences, crashed = 1000 } = replicateRecordingOf(version);
  return {
    values: { first: eachValue(), second: eachValue() },
    order: Object.keys(eachValue()),
    holes: Object.assign([], { 2: "third" }),
    frozen: { a: 1 },
    total: 2 * BATCH + crashed,
    totalAtSwitch: BATCH,
    fence: fences[folder],
    late: "added",
    version: 2,
    touched: [3, 3],
    hasFenceRisen: true,
  };
}

describe.each([PREVIEW, ...recordedVersions()])("the data of replicate in %s", (version) => {
  const cases = PLACES.flatMap((place) => ["closed", "killed"].map((end) => [place, end] as const));

  test.each(cases)("a member in a %s that was %s has its whole state", async (place, end) => {
    const path = await copyOf(version, `${place}-${end}`);

    const member = await start(version, placeIn(build, place, path));

    expect(await examine(member)).toStrictEqual(recorded(version, `${place}-${end}`));
  });

  test.each(PLACES)(
    "a killed member in a %s keeps its state through a second start",
    async (place: Place) => {
      const path = await copyOf(version, `${place}-killed`);
      const before = await start(version, placeIn(build, place, path));
      await before.call("put", ["second", eachValue()]);
      await before.close();

      const member = await start(version, placeIn(build, place, path));

      expect(await examine(member)).toStrictEqual(recorded(version, `${place}-killed`));
    },
  );

  test("a cluster that is bootstrapped from the backup has the whole state", async () => {
    const [data, address] = [await temporaryFolder(), `127.0.0.1:${await freePorts()}`];
    const backup = await readBackup(join(ROOT, version, "replicate/archive.backup"));
    await bootstrapCluster(
      build.fileStorage(data),
      { clusterName: "quorate", id: "n1", address },
      backup,
    );

    const member = await start(version, { data, peers: { n1: address } });

    expect(await examine(member)).toStrictEqual(recorded(version, "folder-closed"));
  });

  test("a class on levelTables has its state and its last verification", async () => {
    const data = await copyOf(version, "class");

    await using member = await replicate({ stateMachine: sumIn(build, data), data, ...QUIET });

    expect(await member.propose(Uint8Array.of(1))).toBe(43);
    expect(member.node.status().verification).toMatchObject({
      outcome: "equal",
      members: [{ storageId: expect.stringMatching(/^\w+$/), mismatches: 0 }],
    });
  });
});

describe.each(recordedVersions())("the messages of replicate in %s", (version) => {
  const { messages } = replicateRecordingOf(version);

  test("this build encodes each command with the same bytes", () => {
    const inputs: Record<string, unknown> = { put: ["all", eachValue()] };

    const sent = messages.map(({ name }) =>
      Buffer.from(jsonCommand(name, inputs[name])).toString(),
    );

    expect(sent).toEqual(messages.map(({ command }) => command));
  });

  test("a member answers each command with the same bytes", async () => {
    await using member = await replicate({ ...first, data: await temporaryFolder(), ...QUIET });
    await member.ready();
    const endpoints = [member.node.status().address];
    await using client = RaftClient.connect({ endpoints, stateMachine: first.name });

    const results = [];
    for (const { command } of messages)
      results.push((await client.propose(Buffer.from(command))).result);

    expect(results).toEqual(messages.map(({ result }) => result));
  });
});

describe("the commands of the preview, which have no names", () => {
  const ADVICE = { code: "RAFT_FORMAT_VERSION", message: /commands: \{ apply \}/ };

  test("a start without the command apply is refused, changes no file, and works with the advice", async () => {
    const data = await copyOf(PREVIEW, "folder-killed");
    const before = contentOf(data);

    await expect(replicate({ ...second, data, ...QUIET })).rejects.toMatchObject({
      code: ADVICE.code,
      message: expect.stringMatching(ADVICE.message),
    });

    expect(contentOf(data)).toEqual(before);
    expect(await examine(await start(PREVIEW, { data }))).toStrictEqual(
      recorded(PREVIEW, "folder-killed"),
    );
  });

  test("a member in another storage stops without the command apply, and works with the advice", async () => {
    const path = await copyOf(PREVIEW, "key-value-killed");

    const failure = await failureOf({ ...second, ...placeIn(build, "key-value", path) });

    expect(failure).toMatchObject({
      code: ADVICE.code,
      message: expect.stringMatching(ADVICE.message),
    });
    const member = await start(PREVIEW, placeIn(build, "key-value", path));
    expect(await examine(member)).toStrictEqual(recorded(PREVIEW, "key-value-killed"));
  });

  test("a member stops if apply no longer throws where it has thrown, and works with the former function", async () => {
    const data = await copyOf(PREVIEW, "folder-killed");
    const commands = { apply: applyOf({ ...first.commands, crash() {} }) };

    const failure = await failureOf({ ...upgradedPreview, commands, data });

    expect(failure).toMatchObject({
      code: ADVICE.code,
      message: expect.stringMatching(/unchanged/),
    });
    expect(await examine(await start(PREVIEW, { data }))).toStrictEqual(
      recorded(PREVIEW, "folder-killed"),
    );
  });

  const add: typeof first.commands.add = (state, amount, info) => {
    if (info.version === 2) throw new ReferenceError("totl is not defined");
    return first.commands.add(state, amount, info);
  };
  const withTypo = { ...upgradedPreview, commands: { apply: applyOf({ ...first.commands, add }) } };

  test("a member in another storage stops if apply throws where it has succeeded, and loses nothing", async () => {
    const path = await copyOf(PREVIEW, "key-value-killed");

    const failure = await failureOf({ ...withTypo, ...placeIn(build, "key-value", path) });

    expect(failure).toMatchObject({ code: ADVICE.code });
    const member = await start(PREVIEW, placeIn(build, "key-value", path));
    expect(await examine(member)).toStrictEqual(recorded(PREVIEW, "key-value-killed"));
  });

  test("a last command that has always thrown needs only the catch that the error advises", async () => {
    const data = await copyOf(PREVIEW, "folder-killed");
    const { fence } = recorded(PREVIEW, "folder-killed");
    const throwing: typeof apply = (state, command, info) => {
      const result = apply(state, command, info);
      if (info.index === fence) throw new Error("an old bug");
      return result;
    };
    const failure = await failureOf({ ...upgradedPreview, commands: { apply: throwing }, data });
    expect(String(failure)).toMatch(new RegExp(`an old bug.* when info.index is ${fence}\\.`));

    const catching: typeof apply = (state, command, info) => {
      try {
        return throwing(state, command, info);
      } catch (error) {
        if (info.index !== fence) throw error;
        return undefined;
      }
    };
    const member = await start(PREVIEW, { data, commands: { apply: catching } });

    expect(await examine(member)).toStrictEqual(recorded(PREVIEW, "folder-killed"));
  });

  test("a start is refused if apply throws where it has succeeded, and changes no file", async () => {
    const data = await copyOf(PREVIEW, "folder-killed");
    const before = contentOf(data);

    await expect(replicate({ ...withTypo, data, ...QUIET })).rejects.toMatchObject({
      code: ADVICE.code,
      message: expect.stringMatching(/unchanged/),
    });

    expect(contentOf(data)).toEqual(before);
    expect(await examine(await start(PREVIEW, { data }))).toStrictEqual(
      recorded(PREVIEW, "folder-killed"),
    );
  });

  test("a closed folder needs no command apply, because its snapshot has all commands", async () => {
    const data = await copyOf(PREVIEW, "folder-closed");

    const member = await start("named", { data });

    expect(await examine(member)).toStrictEqual(recorded(PREVIEW, "folder-closed"));
  });

  test("this build adds no record to a segment of the preview, which could misread it", async () => {
    const data = await copyOf(PREVIEW, "folder-killed");
    // The snapshot after the replay can compact the segment at any time. A second link keeps its file.
    const kept = await temporaryFolder();
    linkSync(join(data, "log/segment-00000000000001"), join(kept, "segment"));
    const before = contentOf(kept);

    const member = await start(PREVIEW, { data });
    await member.call("add", 1);
    await member.close();

    expect(contentOf(kept)).toEqual(before);
  });
});

/** Starts a member, and resolves with the error that stops it. */
async function failureOf(options: object): Promise<unknown> {
  try {
    await using member = await replicate({ ...(options as typeof second), ...QUIET });
    return await new Promise((resolve) => member.on("error", resolve));
  } catch (error) {
    return error;
  }
}
