/** `quorate state`: prints the state of a definition, or a part of it, from a running cluster or a backup. */

import { inspect } from "node:util";
import type { Command } from "commander";
import { STORE_NAME } from "../../../index.ts";
import type { CapturedState } from "../../../raft/client/index.ts";
import { messageOf, RaftError } from "../../../raft/errors.ts";
import { stateIn, stateToJson } from "../../../replicate/member/backups.ts";
import { isObject } from "../../../raft/util/objects.ts";
import { readBackup } from "../../admin/index.ts";
import { asClient, integerOption, textOption } from "../arguments.ts";
import { STANDARD, withCapture, withInput } from "../backups.ts";
import { definitionOption, loadDefinition } from "../definitions.ts";
import { Exit } from "../failures.ts";
import { print, printError } from "../terminal.ts";

/** Maximum number of keys that an error names. */
const MAX_NAMED = 10;

export function state(command: Command): void {
  asClient(command)
    .description(
      `Prints the state of a definition of replicate, or the part at PATH, as in "quorate state owners A1" or "quorate state owners.A1".
It needs none of your code. A member sends the whole state, as for a backup, so the command needs the secret or the token of an operator.
The exit code is 1 if PATH does not exist. With --json, a value that JSON lacks is an object such as {"$bigint":"1"}.`,
    )
    .argument(
      "[PATH...]",
      "names of fields, keys of a Map, items of a Set, or positions in an array",
    )
    .addOption(
      textOption(
        "--backup <FILE>",
        "read this backup instead of a cluster, or - for the standard input",
      ),
    )
    .addOption(
      integerOption("--depth <N>", "leave out what is nested deeper than this", {
        min: 0,
      }).conflicts("json"),
    )
    .addOption(definitionOption("; only for a backup with commands of quorate 0.4.0 in its log"))
    .action(async (path, { backup, depth = Infinity, definition, ...flags }) => {
      const read = (saved: CapturedState): Promise<object> => stateOf(saved, definition);
      const whole = await (backup === undefined
        ? withCapture(flags, STANDARD, read)
        : withInput(backup, async (file) => read(await readBackup(file))));
      const part = path.reduce(partAt, whole);
      const limits = { depth, maxArrayLength: Infinity, maxStringLength: Infinity };
      print(flags.json ? jsonOf(part) : inspect(part, limits));
    });
}

async function stateOf(saved: CapturedState, file: string | undefined): Promise<object> {
  if (saved.stateMachine === STORE_NAME) {
    const text =
      'this is the store, and no definition of replicate: use "quorate kv" or "quorate export"';
    throw new RaftError("RAFT_UNSUPPORTED", text);
  }
  return await stateIn(
    saved,
    file === undefined ? undefined : await loadDefinition(file, saved.stateMachine),
  );
}

/** Follows one operand of the path. A dot separates two steps, unless it is a part of a key. */
function partAt(value: unknown, operand: string): unknown {
  const steps = operand.split(".");
  for (let count = steps.length; count > 0; count -= 1) {
    const wanted = steps.slice(0, count).join(".");
    const found = entriesOf(value).find(([key]) => textOf(key) === wanted);
    if (found === undefined) continue;
    return count === steps.length ? found[1] : partAt(found[1], steps.slice(count).join("."));
  }
  const keys = entriesOf(value)
    .take(MAX_NAMED + 1)
    .toArray();
  const names = keys.map(([key], at) =>
    at < MAX_NAMED ? JSON.stringify(textOf(key) ?? "?") : "...",
  );
  const others =
    names.length > 0 ? `The keys there are ${names.join(", ")}` : "The value there has no keys";
  printError(`The state has no ${JSON.stringify(operand)} at this place. ${others}`);
  throw new Exit(1);
}

function entriesOf(value: unknown): IteratorObject<readonly [unknown, unknown]> {
  if (value instanceof Map || value instanceof Set || value instanceof Uint8Array)
    return value.entries();
  return Object.entries(isObject(value) ? value : {}).values();
}

/** A key that is an object has no name in a path. */
function textOf(key: unknown): string | undefined {
  return isObject(key) ? undefined : String(key);
}

function jsonOf(part: unknown): string {
  try {
    return stateToJson("state", part);
  } catch (error) {
    throw new RaftError(
      "RAFT_UNSUPPORTED",
      `${messageOf(error)}. Leave out --json to see this part`,
    );
  }
}
