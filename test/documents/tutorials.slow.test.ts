/**
 * Follows the tutorials like a reader: saves their files, runs their commands in four terminals, and compares the output.
 *
 * The steps come from the text:
 *
 * - "terminal 2" selects a terminal. "Press Ctrl-C in terminal 2" also interrupts its command.
 * - A block that begins with a comment such as `// shop.js` is that file. A block after "the end of `shop.js`:" is appended to it.
 * - Any other `sh` block is a command, and so is the code in "run `...`".
 * - A block without a language is output, and so is the code in "Wait for `...`". It belongs to the selected terminal, unless its sentence says
 *   "each of the three terminals" or "one of the three terminals".
 *
 * Unlike a reader, the test links the package instead of installing it, uses free ports, and simulates only one seed.
 */

import assert from "node:assert/strict";
import { spawn, spawnSync } from "node:child_process";
import { appendFileSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test, vi } from "vitest";
import { freeBasePort } from "../../bench/ports.ts";
import { LONG_TIMEOUT_MS, temporaryFolder } from "../tools/cli/support.ts";
import { Running } from "../support/example.ts";
import { ROOT } from "../support/paths.ts";

const STEP = new RegExp(
  [
    /^```(?<language>\w*)\n(?<block>[^]*?)^```/,
    /(?<interrupt>Press Ctrl-C in )?[Tt]erminal (?<terminal>\d)/,
    /\brun `(?<command>[^`]+)`/,
    /Wait for `(?<output>[^`]+)`/,
  ]
    .map(({ source }) => source)
    .join("|"),
  "gm",
);

const ENVIRONMENT = {
  ...process.env,
  // The runs of this seed are short.
  QUORATE_SEED: "4",
  // The output of `node --test` in a terminal, without colours.
  NODE_OPTIONS: "--test-reporter=spec",
  NO_COLOR: "1",
  no_proxy: "localhost",
};

/** Commands cost less without `npx`. In a terminal, `curl` shows no progress. */
const scriptOf = (command: string): string =>
  command
    .replaceAll("npx quorate", `node "${join(ROOT, "dist/bundles/src/tools/cli/main.js")}"`)
    .replaceAll(/^curl/gm, "curl --silent --show-error")
    // The last program gets the signals, and its exit code counts.
    .replace(/.+\n?$/, "exec $&");

/** Returns the lines of some output, without the parts that differ between runs. */
function linesOf(output: string): readonly string[] {
  return output
    .replaceAll(/^\d{4}-\S+Z /gm, "TIME ")
    .replaceAll(/(?<=in term )\d+|(?<=^✔ .*) \([\d.]+ms\)$|^[1-9]\d*(?= sold)/gm, "#")
    .replaceAll(/(?<=^n\d +\S+ +)(?!unreachable)\S.*/gm, "#")
    .replaceAll(/ +/g, " ")
    .split("\n")
    .filter((line) => line !== "");
}

/** The tutorials show only some lines of the logs, of the mails and of the summary of the tests. */
const mustBeShown = (line: string): boolean =>
  !/^(?:TIME \w+ (?:info|warn) |mail to |ℹ )/.test(line);

const count = (lines: readonly string[], line: string): number =>
  lines.filter((each) => each === line).length;

/** Ignores the order, because the log comes from another thread. A line that is wanted twice must be there twice. */
function hasAll(lines: readonly string[], wanted: readonly string[]): boolean {
  return wanted.every((line) => count(lines, line) >= count(wanted, line));
}

interface Command {
  readonly text: string;
  readonly running: Running;
  /** The output that the tutorial has shown so far. */
  readonly shown: string[];
}

class Reader {
  readonly #folder: string;
  /** The last command of each terminal. */
  readonly #commands = new Map<string, Command>();
  #terminal = "";

  constructor(folder: string) {
    this.#folder = folder;
  }

  async follow(page: string): Promise<void> {
    // A step can continue in the next line of its paragraph.
    const tutorial = page.replaceAll(/(^```[^]*?^```)|(?<=\S)\n(?=\S)/gm, (_, code) => code ?? " ");
    for (const { index, groups = {} } of tutorial.matchAll(STEP)) {
      const { language, block, interrupt, terminal, command, output } = groups;
      this.#terminal = terminal ?? this.#terminal;
      if (interrupt !== undefined) await this.#commands.get(this.#terminal)?.running.interrupt();
      if (command !== undefined) await this.#run(command);
      if (output !== undefined) await this.#see(output, "");
      if (block === undefined) continue;

      const sentence = tutorial.slice(0, index).trimEnd().split(/\.\s/).at(-1) ?? "";
      const [, file] = /^(?:\/\/|#) ([\w.]+)\n/.exec(block) ?? [];
      const [, longer] = /the end of `(.+)`:$/.exec(sentence) ?? [];
      if (file !== undefined) writeFileSync(join(this.#folder, file), block);
      else if (longer !== undefined) appendFileSync(join(this.#folder, longer), block);
      else if (language === "") await this.#see(block, sentence);
      else if (language !== "sh") throw new Error(`this block is no step:\n${block}`);
      else if (!block.includes("npm install")) await this.#run(block);
    }
    await this.#finish("4");
    for (const terminal of ["1", "2", "3"]) {
      await this.#commands.get(terminal)?.running.interrupt();
      await this.#finish(terminal);
    }
  }

  async #run(text: string): Promise<void> {
    await this.#finish(this.#terminal);
    const options = { cwd: this.#folder, env: ENVIRONMENT, detached: true };
    const running = new Running(spawn("sh", ["-ec", scriptOf(text)], options));
    this.#commands.set(this.#terminal, { text, running, shown: [] });
  }

  /** Waits until the terminals that the sentence names have printed the lines of `output`. */
  async #see(output: string, sentence: string): Promise<void> {
    const [, howMany] = /(each|one) of the three terminals/.exec(sentence) ?? [];
    const terminals = howMany === undefined ? [this.#terminal] : ["1", "2", "3"];
    const commands = terminals.flatMap((terminal) => this.#commands.get(terminal) ?? []);
    const lines = linesOf(output);
    await vi.waitFor(() => {
      const outputs = commands.map(({ running }) => running.output);
      const fitting = outputs.filter((each) => hasAll(linesOf(each), lines));
      const message = `expected:\n${output}\nfound:\n${outputs.join("\n")}`;
      assert(fitting.length === (howMany === "each" ? 3 : 1), message);
    }, 2 * LONG_TIMEOUT_MS);
    for (const { shown } of commands) shown.push(...lines);
  }

  /** Waits for the end of the command in a terminal. It must not have failed, or printed anything that surprises the reader. */
  async #finish(terminal: string): Promise<void> {
    const command = this.#commands.get(terminal);
    if (command === undefined) return;
    const { text, running, shown } = command;
    const ending = await running.ended();
    const message = `${text}\n${running.output}`;
    assert(ending === 0 || ending === "SIGKILL", message);
    assert.deepEqual(linesOf(running.output).filter(mustBeShown), shown.filter(mustBeShown));
  }
}

test.for(["service", "raft"])(
  "a reader of the tutorial %s.md sees the output that it shows",
  async (name, { skip }) => {
    skip(spawnSync("curl", ["--version"]).status !== 0, "curl was not found");
    const folder = await temporaryFolder();
    writeFileSync(join(folder, "package.json"), '{ "type": "module" }');
    mkdirSync(join(folder, "node_modules"));
    symlinkSync(ROOT, join(folder, "node_modules", "quorate"));
    symlinkSync(join(ROOT, "node_modules", "zod"), join(folder, "node_modules", "zod"));
    const first = await freeBasePort(7);
    const tutorial = readFileSync(join(ROOT, "docs/tutorials", `${name}.md`), "utf8")
      .replaceAll(/\b808([0-3])\b/g, (_, n: string) => `${first + Number(n)}`)
      .replaceAll(/\b700([1-3])\b/g, (_, n: string) => `${first + 3 + Number(n)}`);

    await expect(new Reader(folder).follow(tutorial)).resolves.toBeUndefined();
  },
);
