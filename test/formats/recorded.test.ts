/** Tests that this build keeps the promises of docs/reference/compatibility.md to each recorded version. docs/contributing/releases.md says how to record one. */

import { readFileSync } from "node:fs";
import { join } from "node:path";
import { afterEach, describe, expect, test } from "vitest";
import { readBackup } from "../../src/raft/storage/backup-file.ts";
import type { Tables } from "../../src/raft/interfaces/tables.ts";
import { TO_MEMBER } from "../../src/raft/util/address.ts";
import { commands } from "../../src/store/protocol/commands.ts";
import { queries } from "../../src/store/protocol/queries.ts";
import { kvStore } from "../../src/store/member/kv-store.ts";
import { BackupSender } from "../../src/raft/server/backup-sender.ts";
import { HEADER_BYTES, recordAt, seedOf } from "../../src/raft/storage/log/format.ts";
import type { Change } from "../../src/raft/storage/log/format.ts";
import { memoryTables } from "../../src/tables/memory.ts";
import { createToken } from "../../src/raft/transport/tokens.ts";
import { version as currentVersion } from "../../src/raft/util/environment.ts";
import { ManualClock } from "../support/manual-clock.ts";
import { closeAll, TestNode } from "../raft/transport/fixtures.ts";
import { answerTo, captureHandshakes, fieldsIn, stableFieldsIn, withServer } from "./handshakes.ts";
import { FORMATS } from "./messages.ts";
import {
  BACKUP,
  bytesOf,
  commandOf,
  hexOf,
  plain,
  PREVIEW,
  recordingOf,
  recordsIn,
  Replay,
  ROOT,
  SECRET,
} from "./recording.ts";
import { pathsIn } from "../support/paths.ts";
import { versions, restoredRecordsOf } from "./recorded.support.ts";

afterEach(closeAll);

async function recordsOf(version: string): Promise<Record<string, string>> {
  return await recordsIn((await readBackup(join(ROOT, version, BACKUP))).chunks);
}

describe.each(versions)("the recording of %s", (version) => {
  const { messages, handshakes, history, token, ...recording } = recordingOf(version);

  test.each(messages)(
    "the $format $kind is decoded to the same value",
    ({ format, bytes, value }) => {
      expect(plain(FORMATS[format]?.decode(bytesOf(bytes)))).toMatchObject(value);
    },
  );

  test("this build sends each message with the same bytes, so that the recorded version can read it", () => {
    // A status can get more fields.
    const changed = messages.filter(
      ({ format, bytes }) =>
        format !== "status" &&
        !FORMATS[format]?.examples.some(([, example]) => hexOf(example) === bytes),
    );
    expect(changed).toEqual([]);
  });

  test.each(handshakes.filter(({ kind }) => kind !== "welcome" && kind !== "refused"))(
    "a member accepts the handshake $kind",
    async ({ bytes }) => {
      expect(fieldsIn(await answerTo(bytesOf(bytes)))[0]).toBe("welcome");
    },
  );

  test("this build begins each handshake with the same fields, so that the recorded version can read it", async () => {
    const sent = (await captureHandshakes()).map(stableFieldsIn);

    for (const { kind, bytes } of handshakes) {
      const recorded = stableFieldsIn(bytesOf(bytes));
      expect(sent.find(([first]) => first === kind)?.slice(0, recorded.length)).toEqual(recorded);
    }
  });

  test.each([
    [
      "welcome",
      { name: "n2", nodeId: "n2/a", clusterUid: "uid", formatVersion: 1, stateMachine: "counter" },
    ],
    ["refused", { code: "RAFT_WRONG_CLUSTER" }],
  ])("a member understands the answer %s to its handshake", async (kind, expected) => {
    const answer = bytesOf(handshakes.find((each) => each.kind === kind)?.bytes ?? "");
    const { transport } = await TestNode.start("n1");
    const outcome = await withServer(
      (socket) => socket.once("data", () => socket.write(answer)),
      (address) =>
        transport.identify(address, new AbortController().signal).catch((error: unknown) => error),
    );
    expect(outcome).toMatchObject(expected);
  });

  test("the same secret gives the same token", () => {
    expect(createToken(SECRET, "shop")).toBe(token);
  });

  test("the same commands give the same results, records and answers, as a mixed cluster needs", async () => {
    const replay = new Replay();

    for (const command of history)
      expect(await replay.apply(command), `entry ${command.index}`).toEqual(command.result);

    expect(await recordsIn(replay.machine.snapshot())).toEqual(await recordsOf(version));
    for (const { kind, bytes, answer } of recording.queries)
      expect(await replay.ask(bytes), `query ${kind}`).toMatchObject(answer);
  });
});

describe.each([PREVIEW, ...versions])("the store's data of %s", (version) => {
  const { history } = recordingOf(version);

  test("its commands give the records of its backup, so a member that replays them agrees with one that has applied them", async () => {
    const replay = new Replay();

    for (const command of history) await replay.apply(command);

    expect(await recordsIn(replay.machine.snapshot())).toEqual(await restoredRecordsOf(version));
  });
});

describe("the formats that are too small for a recording", () => {
  test("a backup begins with the term, the time and the state machine, and ends with null", async () => {
    const chunk = Uint8Array.of(1);
    const chunks = ReadableStream.from([chunk]);
    const state = {
      index: 41,
      term: 7,
      time: 5000,
      stateMachine: "counter",
      clusterUid: "u",
      chunks,
    };
    const sender = new BackupSender(async () => state, new ManualClock());

    const parts = [await sender.part(0), await sender.part(1), await sender.part(2)];

    expect(parts).toEqual(
      [[7, 5000, "counter", "u", 0], chunk, null].map((value) => ({ index: 41, value })),
    );
  });

  test("a client asks for a relay to a certain member with the prefix member/", () => {
    expect(TO_MEMBER).toBe("member/");
  });
});

describe("the recordings are complete (if not, run npm run tool -- record-formats)", () => {
  const recordings = versions.map(recordingOf);

  test("the version in package.json has a recording and a section in the changelog", () => {
    const changelog = readFileSync(join(ROOT, "../../CHANGELOG.md"), "utf8");
    expect(versions).toContain(currentVersion());
    expect(changelog).toContain(`\n## ${currentVersion()}`);
  });

  test("each kind of message, command and query is recorded", () => {
    const kinds = [
      ...Object.entries(FORMATS).flatMap(([format, { examples }]) =>
        examples.map(([kind]) => `${format} ${kind}`),
      ),
      ...Object.keys(queries).map((kind) => `query ${kind}`),
    ];
    const recorded = recordings.flatMap((each) => [
      ...each.messages.map(({ format, kind }) => `${format} ${kind}`),
      ...[...each.queries, ...each.calls].map(({ kind }) => `query ${kind}`),
    ]);
    expect(kinds.filter((kind) => !recorded.includes(kind))).toEqual([]);
  });

  test("each type of command is applied in a recorded history", () => {
    const entries = recordings.flatMap(({ history }) => history);
    const applied = entries.map((entry): string | undefined => commandOf(entry)?.type);
    expect(Object.keys(commands).filter((type) => !applied.includes(type))).toEqual([]);
  });

  test("each table of the store has a recorded record", async () => {
    const names: string[] = [];
    const tables: Tables = memoryTables();
    const create = tables.table.bind(tables);
    tables.table = (name, codec) => (names.push(name), create(name, codec));
    kvStore({ tables });

    const paths = (await Promise.all(versions.map(recordsOf))).flatMap(Object.keys);

    // These only have records while a command is being applied, or between the ticks of a series.
    const empty = names.filter((name) => !paths.some((path) => path.startsWith(`${name}/`)));
    expect(empty).toEqual([
      "undo",
      "left-keys",
      "left-locks",
      "left-workers",
      "lost-processes",
      "released-locks",
      "touched-queues",
      "discarded-signal-ids",
      "discarded-journals",
    ]);
  });

  test("each kind of change of the log is recorded, and so are a snapshot file and a table file of LevelDB", () => {
    const files = pathsIn(ROOT).filter((name) =>
      versions.some((version) => name.startsWith(`${version}/`)),
    );
    const segments = files.filter((name) => name.includes("/segment-"));

    const changes = segments.flatMap((name) => changesIn(readFileSync(join(ROOT, name))));

    const kinds = Object.keys(changes[0] ?? {}) as (keyof Change)[];
    expect(kinds).toContain("entries");
    expect(kinds.filter((kind) => changes.every((each) => each[kind] === undefined))).toEqual([]);
    expect(files).toContainEqual(expect.stringContaining("/log/snapshot-"));
    expect(files).toContainEqual(expect.stringMatching(/\.ldb$/));
  });
});

function changesIn(segment: Uint8Array): readonly Change[] {
  const changes: Change[] = [];
  const seed = seedOf(segment);
  for (
    let found = recordAt(segment, HEADER_BYTES, seed);
    found;
    found = recordAt(segment, found.next, seed)
  )
    changes.push(...found.changes);
  return changes;
}
