/** The commands that a killed member of 0.4.0 has in its log. The separate test of the upgrade follows the advice with the real 0.4.0. */

import { readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { Refusal, replicate } from "../../src/raft/index.ts";
import * as build from "../../src/raft/index.ts";
import { LOCK_FILE } from "../../src/raft/util/folders.ts";
import { archives, BATCH, faulty } from "./definitions.ts";
import { placeIn } from "./programs.ts";
import { contentOf, copyOf, QUIET } from "./replicate-recording.ts";

const ADVICE = /Start the members with quorate 0\.4\.0 .* close them, and upgrade again/;

const changed = (commands: object) => ({
  ...faulty,
  commands: { ...faulty.commands, ...commands },
});

/** A watermark names its lock file, so that of a copy would count as lost. */
function trustWatermark(data: string): void {
  const [path, lock] = [join(data, "log", "watermark"), join(data, "log", LOCK_FILE)];
  writeFileSync(lock, "");
  const { ino, birthtimeNs } = statSync(lock, { bigint: true });
  const lines = readFileSync(path, "latin1").slice(127);
  writeFileSync(path, `closed ${ino} ${birthtimeNs}`.padEnd(127) + lines, "latin1");
}

function typo(): never {
  throw new ReferenceError("totl is not defined");
}

test("an old command keeps its change before a confirmed exception, and a new one is atomic", async () => {
  const data = await copyOf("0.4.0", "thrown-tail");
  const first = await replicate({ ...faulty, data, ...QUIET });
  await expect(first.propose("crash")).rejects.toMatchObject({ outcome: "rejected" });
  expect(await first.read(({ total }) => total)).toBe(1007);
  await first.close();

  await using second = await replicate({ ...changed({ add: typo }), data, ...QUIET });

  expect(await second.read(({ total }) => total)).toBe(1007);
});

test.each([
  ["a class instance", "class-instance", faulty, "state.price is an instance of Money"],
  ["an exception after a reboot", "unconfirmed-tail", faulty, "the command has a bug"],
  ["a typo in the new release", "thrown-tail", changed({ add: typo }), "totl is not defined"],
  ["a fix in the new release", "thrown-tail", changed({ crash() {} }), "which has failed"],
])(
  "%s stops the start, which changes no file and names the way out",
  async (_, name, definition, cause) => {
    const data = await copyOf("0.4.0", name);
    const before = contentOf(data);

    const error = await replicate({ ...definition, data, ...QUIET }).catch(
      (thrown: unknown) => thrown,
    );

    expect(error).toMatchObject({
      code: "RAFT_FORMAT_VERSION",
      message: expect.stringContaining(cause),
    });
    expect(String(error)).toMatch(ADVICE);
    expect(contentOf(data)).toEqual(before);
  },
);

test.each([
  ["accepts a refused command", { refuse() {} }, "which was refused"],
  ["refuses an accepted one", { add: () => new Refusal("NO") }, "which has succeeded"],
])("a new release that %s stops the start", async (_, commands, cause) => {
  const { first, second } = archives(Refusal);
  const all = { ...first.commands, ...(commands as object) };
  const wrong = { ...second, commands: all, previous: { ...first, commands: all } };
  const data = await copyOf("0.4.0", "folder-killed");
  trustWatermark(data);

  await expect(replicate({ ...wrong, data, ...QUIET })).rejects.toThrow(cause);
});

test("a member in another storage stops at a typo, and has all its data with the former commands", async () => {
  const { first, second } = archives(Refusal);
  const path = await copyOf("0.4.0", "key-value-killed");
  const commands: typeof first.commands = { ...first.commands, add: typo };
  const wrong = { ...second, previous: { ...first, commands } };
  const failing = await replicate({ ...wrong, ...placeIn(build, "key-value", path), ...QUIET });

  expect(String(await new Promise((resolve) => failing.on("error", resolve)))).toMatch(ADVICE);

  await failing.close();
  await using member = await replicate({
    ...second,
    ...placeIn(build, "key-value", path),
    ...QUIET,
  });
  expect(await member.read(({ total }) => total)).toBe(1000 + 2 * BATCH);
});
