/**
 * Commands and queries that are well-formed but odd. They are made from the declarations in `src/store/protocol`, so a new command needs no code
 * here. Their keys and names are those of random commands, or ones that no other client uses: every application may change all keys and queues.
 */

import { pack, variants } from "../../../../../src/raft/codec/rules.ts";
import type { LogIndex } from "../../../../../src/core/types.ts";
import {
  attributed,
  callsModule,
  commands,
  encodeCommand,
  encodeJobBatch,
  stamped,
  type StoreCommand,
} from "../../../../../src/store/protocol/commands.ts";
import { commandIn } from "../../../../../src/store/protocol/declarations.ts";
import type { WorkerId } from "../../../../../src/store/jobs/protocol/jobs.ts";
import { queries } from "../../../../../src/store/protocol/queries.ts";
import { isObject } from "../../../../../src/raft/util/objects.ts";
import type { Rule, Rules } from "../../../../../src/raft/util/check-options.ts";
import type { Rng } from "../../../util/random.ts";
import { encodeOddly, junk, reshaped, withInvalidText } from "./odd-encoding.ts";
import { randomCommand } from "../../clients/random-command.ts";

/** The material for a request. */
export interface Material {
  readonly rng: Rng;
  /** Ids of leases, at least one. A request names no other lease that could exist. */
  readonly leases: readonly LogIndex[];
  readonly workers: readonly WorkerId[];
  /** Names that a command can claim as that of its sender. */
  readonly names: readonly string[];
  /** Maximum length of a text, and maximum number of nested arrays. At least 500. */
  readonly maxLength: number;
}

const commandRule = commandIn(commands);
const queryRule = variants(queries);

const USUAL: readonly unknown[] = ["a", "a", "b", "~0", "~1", 1, { json: "[]" }, Uint8Array.of(1)];

const ODD_NUMBERS = [0, -0, -1, 0.5, 2 ** 31, 2 ** 32, 2 ** 53 - 1, 1 - 2 ** 53, 2 ** 53, 1e308];

const ODD_TEXTS = [
  ["", "\0", "a\0a", "a\x01", "a/", "1/21", "dead/a", "\x1b[2J", "__proto__", "constructor"],
  // msgpackr decodes long texts in another way.
  ["\uFEFF", "\uFFFD", "\uFFFF", "😀", "é"].flatMap((text) => [text, text.padEnd(70, "ü")]),
  ["* * * * *", "0 0 30 2 *", "UTC"],
].flat();

const ODD_JSON = ["-0", '"\\ud800"', '{"__proto__":1}', '{"$bytes":"!"}', " [ ] ", '"\uFFFD"'];

/** Returns an encoded command. Most are valid. */
export function oddCommand(material: Material): Uint8Array {
  const { rng, leases, workers, names } = material;
  // Random commands fit together better, so they reach deeper states.
  const draw = (): unknown =>
    rng.chance(500_000) ? randomCommand(rng, leases, workers) : usual(material, commandRule, "");
  let command = draw();
  // Few commands would give a key a lease, and even fewer within other operations.
  if (rng.chance(200_000)) while (!JSON.stringify(command).includes('"lease":{')) command = draw();
  for (let changes = rng.below(4); changes > 0; changes -= 1)
    command = changed(material, commandRule, "", command);
  let bytes = withInvalidText(rng, encoded(material, command as StoreCommand));
  if (rng.chance(60_000)) bytes = attributed(bytes, rng.pick(names), rng.chance(300_000));
  if (rng.chance(20_000)) bytes = stamped(bytes, rng.pick([undefined, ...ODD_NUMBERS]));
  return rng.chance(10_000) ? bytes.subarray(0, rng.below(bytes.length)) : bytes;
}

/** Returns an encoded query. */
export function oddQuery(material: Material): Uint8Array {
  const { rng, maxLength } = material;
  let query = usual(material, queryRule, "");
  for (let changes = rng.below(3); changes > 0; changes -= 1)
    query = changed(material, queryRule, "", query);
  if (rng.chance(200_000)) query = reshaped(rng, query, junk(rng, maxLength));
  return withInvalidText(rng, encodeOddly(rng, query));
}

function encoded(material: Material, command: StoreCommand): Uint8Array {
  const { rng, maxLength } = material;
  const hasOwnForm = command.type === "put" || command.type === "batch";
  if (hasOwnForm && accepts(commandRule, command) && rng.chance(500_000))
    return encodeCommand(command);
  if (command.type === "job-batch" && rng.chance(500_000))
    return encodeJobBatch(command.jobs.map((job) => job && encoded(material, job)));
  let packed = pack(commandRule, command);
  if (rng.chance(120_000)) packed = reshaped(rng, packed, junk(rng, maxLength));
  // The first byte is the kind of the command.
  const kind = rng.chance(30_000) ? rng.below(10) : callsModule(command) ? 4 : 0;
  return Buffer.concat([Uint8Array.of(kind), encodeOddly(rng, packed)]);
}

/** Returns an ordinary value that follows a rule. `path` has the names of the fields around it. */
function usual(material: Material, rule: Rule, path: string): unknown {
  const { rng, leases } = material;
  const { parts, bounds, choices } = rule;
  if (accepts(rule, undefined) && rng.chance(600_000)) return undefined;
  if (parts === undefined) {
    if (isLease(path)) return rng.pick(leases);
    if (bounds !== undefined) return bounds.minimum + rng.below(3);
    return acceptedOne(rule, () => rng.pick(choices ?? USUAL), 100);
  }
  if ("item" in parts)
    return Array.from({ length: rng.below(4) }, () => usual(material, parts.item, path));
  const type = "types" in parts ? { type: rng.pick(Object.keys(parts.types)) } : {};
  const fields = fieldsOf(rule, type);
  const values = fields.map(([name, each]) => [name, usual(material, each, `${path}.${name}`)]);
  return { ...type, ...Object.fromEntries(values) };
}

/** Returns a copy of a value in which one part is odd. */
function changed(material: Material, rule: Rule, path: string, value: unknown): unknown {
  const { rng } = material;
  const { parts } = rule;
  if (parts === undefined) return acceptedOne(rule, () => odd(material, rule, path), 5);
  if (!isObject(value)) return usual(material, rule, path);
  if (Array.isArray(value) && "item" in parts) {
    const at = rng.below(value.length);
    const item = changed(
      material,
      parts.item,
      path,
      value[at] ?? usual(material, parts.item, path),
    );
    // A long list of large items would not fit into a request.
    if (rng.chance(950_000) || JSON.stringify([item]).length > 4000)
      return value.toSpliced(at, 1, item);
    return Array.from({ length: Math.min(parts.max, 1024) + rng.below(2) }, () => item);
  }
  const fields = fieldsOf(rule, value);
  if (fields.length === 0) return value;
  const [name, each] = rng.pick(fields);
  return { ...value, [name]: changed(material, each, `${path}.${name}`, value[name]) };
}

/** Returns an odd value for a rule without parts. It need not follow the rule. */
function odd({ rng, leases, maxLength }: Material, rule: Rule, path: string): unknown {
  if (isLease(path) && rng.chance(800_000)) return rng.pick(leases);
  if (rule.choices !== undefined) return rng.pick([...rule.choices, null]);
  if (rule.bounds !== undefined && rng.chance(700_000))
    return rng.pick([rule.bounds.minimum, rule.bounds.maximum]) + rng.between(-1, 1);
  switch (rng.pick(["number", "text", "text", "long text", "bytes", "JSON", "more"] as const)) {
    case "number":
      return rng.pick([...ODD_NUMBERS, null]);
    case "text":
      return rng.pick(ODD_TEXTS);
    case "long text":
      return longestText(rule, rng.pick(["~", "€"]), maxLength) + rng.pick(["", "", "~"]);
    case "bytes":
      return new Uint8Array(rng.pick([0, 300]));
    case "JSON":
      return { json: rng.pick(ODD_JSON) };
    case "more":
      return { json: rng.pick(ODD_JSON), more: junk(rng, maxLength) };
  }
}

/** Finds the limit of a rule by bisection. */
function longestText(rule: Rule, character: string, maxLength: number): string {
  let length = 0;
  for (let step = 1 << (31 - Math.clz32(maxLength)); step > 0; step >>= 1)
    if (length + step <= maxLength && accepts(rule, character.repeat(length + step)))
      length += step;
  return character.repeat(length);
}

/** Draws values until one follows the rule. Returns the last one if none does. */
function acceptedOne(rule: Rule, draw: () => unknown, attempts: number): unknown {
  const value = draw();
  return attempts === 1 || accepts(rule, value) ? value : acceptedOne(rule, draw, attempts - 1);
}

function fieldsOf({ parts }: Rule, { type }: { type?: unknown }) {
  if (parts === undefined || "item" in parts) return [];
  const all: Rules = "fields" in parts ? parts.fields : (parts.types[String(type)] ?? {});
  return Object.entries(all);
}

function accepts(rule: Rule, value: unknown): boolean {
  return rule("the value", value).length === 0;
}

function isLease(path: string): boolean {
  return /(?<!re)lease(\.id)?$/i.test(path);
}
