/**
 * Installs the package in an empty project with npm's defaults, from git and from the packed file, and runs what the README shows. Needs the
 * npm registry, so only `npm run test:separate -- installed` runs it.
 */

import { execFile, spawn } from "node:child_process";
import {
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { promisify } from "node:util";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { Running } from "../support/example.ts";
import { freePorts } from "../tools/cli/support.ts";
import { ROOT } from "../support/paths.ts";

const folder = mkdtempSync(join(tmpdir(), "quorate-installed-"));

afterAll(() => rmSync(folder, { recursive: true }));

/** The environment of a user's terminal. `npm run` would pass on the settings of this repository. */
const ENV = {
  ...Object.fromEntries(
    Object.entries(process.env).filter(
      ([name]) => !/^npm_(?!config_(?:registry|cache|userconfig|globalconfig)$)/.test(name),
    ),
  ),
  NO_COLOR: "1",
};

async function run(cwd: string, program: string, ...operands: readonly string[]): Promise<string> {
  return (await promisify(execFile)(program, operands, { cwd, env: ENV })).stdout.trim();
}

function start(cwd: string, program: string, ...operands: readonly string[]): Running {
  return new Running(spawn(program, operands, { cwd, env: ENV, detached: true }));
}

/** Each source returns the operand of `npm install`. */
const SOURCES = {
  /** Commits the working tree to a new repository, so the test also sees the changes that are not committed. */
  async "a git URL"(): Promise<string> {
    const clone = join(folder, "repository");
    const names = await run(
      ROOT,
      "git",
      "ls-files",
      "-z",
      "--cached",
      "--others",
      "--exclude-standard",
    );
    for (const name of names.split("\0"))
      if (name !== "" && existsSync(join(ROOT, name))) cpSync(join(ROOT, name), join(clone, name));
    await run(clone, "git", "init", "--quiet");
    await run(clone, "git", "add", "--all");
    const author = ["-c", "user.name=test", "-c", "user.email=test@example.com"];
    await run(clone, "git", ...author, "commit", "--quiet", "--message", "Add all files");
    return `git+${pathToFileURL(clone).href}`;
  },
  async "the packed file"(): Promise<string> {
    return join(folder, await run(ROOT, "npm", "pack", "--silent", "--pack-destination", folder));
  },
};

const readme = readFileSync(join(ROOT, "README.md"), "utf8");
const PROGRAMS = [...readme.matchAll(/^```ts\n([^]*?)^```/gm)].map(([, text = ""]) => text);

describe.each(Object.entries(SOURCES))("the package from %s", (_, source) => {
  const project = mkdtempSync(join(folder, "project-"));

  /** Saves the README's program that contains `text` in a folder of its own, and returns this folder. */
  function save(text: string): string {
    const place = join(project, text.replaceAll(/\W/g, ""));
    mkdirSync(place);
    writeFileSync(join(place, "main.ts"), PROGRAMS.find((each) => each.includes(text)) ?? "");
    return place;
  }

  beforeAll(async () => {
    await run(project, "npm", "init", "--yes");
    await run(project, "npm", "pkg", "set", "type=module");
    await run(project, "npm", "install", await source());
  }, 600_000);

  test("the three programs of the README print what it says", async () => {
    expect(PROGRAMS).toHaveLength(3);
    const counter = save("await replicate(");
    expect(await run(counter, process.execPath, "main.ts")).toBe("5");
    expect(await run(counter, process.execPath, "main.ts")).toBe("10");

    expect(await run(save("await scenario("), process.execPath, "main.ts")).toBe("7");

    const store = start(save("await embed("), process.execPath, "main.ts");
    await store.shows(/^hello$/gm);
    expect(await store.stop("SIGINT")).toBe(0);
  });

  test("npx quorate start runs a cluster that takes a write", async () => {
    const port = await freePorts();
    const cluster = start(project, "npx", "quorate", "start", "--base-port", `${port}`);
    await cluster.shows(/http:\/\//g);

    const at = ["--endpoints", `127.0.0.1:${port}`];
    await run(project, "npx", "quorate", "kv", "put", "greeting", "hello", ...at);
    expect(await run(project, "npx", "quorate", "kv", "get", "greeting", ...at)).toBe("hello");
    await cluster.interrupt();
  });

  test("npx quorate sim runs a seed", async () => {
    const options = ["--seed", "1", "--seconds", "2", "--json"];
    expect(await run(project, "npx", "quorate", "sim", ...options)).toContain('"hash"');
  });

  test("npx quorate bench measures writes", async () => {
    const options = ["--quick", "--only", "writes", "--clients", "1"];
    expect(await run(project, "npx", "quorate", "bench", ...options)).toMatch(
      /quorate[^]*writes\/s|writes\/s[^]*quorate/,
    );
  });
});
