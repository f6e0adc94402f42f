/** The file that survives a kill, but no reboot and no copy. */

import { appendFileSync, cpSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { openScratchFile } from "../../../src/raft/storage/log/file-folder.ts";
import { temporaryFolder } from "../../tools/cli/support.ts";

/** Returns a folder with two lines in a scratch file that is still open. */
async function written() {
  const folder = await temporaryFolder();
  writeFileSync(join(folder, "flock"), "");
  const file = openScratchFile(folder);
  file?.append("1\n");
  file?.replace("2\n");
  file?.append("3\n");
  return { folder, path: join(folder, "watermark"), close: () => file?.close() };
}

function foundIn(folder: string, more = ""): string | undefined {
  const file = openScratchFile(folder);
  file?.append(more);
  file?.close();
  return file?.found;
}

test("the whole lines survive a kill in a write (only Linux: it has a boot id)", async () => {
  const { folder, path, close } = await written();
  onTestFinished(close);
  appendFileSync(path, "4 5");

  expect(foundIn(folder, "6\n")).toBe("2\n3\n");
  expect(foundIn(folder)).toBe("2\n3\n6\n");
});

test("a kill before the old lines are cut off leaves the new ones (only Linux: it has a boot id)", async () => {
  const { folder, path, close } = await written();
  onTestFinished(close);
  appendFileSync(path, "\0 7\n1\n");

  expect(foundIn(folder, "6\n")).toBe("2\n3\n");
  expect(foundIn(folder)).toBe("2\n3\n6\n");
});

test("an orderly close leaves nothing that depends on the boot", async () => {
  const { folder, path, close } = await written();

  close();

  expect(readFileSync(path, "latin1")).toMatch(/^closed /);
  expect(foundIn(folder)).toBe("2\n3\n");
});

test("the lines of another boot never return", async () => {
  const { folder, path, close } = await written();
  onTestFinished(close);
  writeFileSync(path, `x${readFileSync(path, "latin1").slice(1)}`);

  expect([foundIn(folder), foundIn(folder)]).toEqual(["", ""]);
});

test("a copy of the folder has no lines", async () => {
  const [{ folder, close }, copy] = [await written(), await temporaryFolder()];
  close();

  cpSync(folder, copy, { recursive: true });

  expect(foundIn(copy)).toBe("");
});
