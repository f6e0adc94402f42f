/** The shapes of the JSON in requests and answers. A shape checks and converts a request, converts an answer, and has a schema for both. */

import { isUtf8 } from "node:buffer";
import type { Fields } from "../../raft/codec/rules.ts";
import { rejection, type RaftError } from "../../raft/errors.ts";
import {
  bytesInBase64,
  dateFor,
  dateIn,
  exactJson,
  isLikeBytes,
  isPlainObject,
  textOf,
  unescaped,
} from "../../store/protocol/plain-data.ts";
import { orInvalid, type PlainValue } from "../../store/protocol/values.ts";
import { format } from "../../raft/util/format.ts";
import { isObject } from "../../raft/util/objects.ts";
import { oneOf, type Rule } from "../../raft/util/check-options.ts";

/** A JSON Schema in the dialect of OpenAPI 3.1. */
export type Schema = Readonly<Record<string, unknown>>;

export interface Shape<Value = unknown> {
  readonly schema: Schema;
  readonly isOptional?: boolean;
  /** Converts the JSON of the field `name`, and adds the cluster of each lease in it to `clusters`. Throws `RAFT_INVALID_COMMAND`. */
  read(name: string, json: unknown, clusters: string[]): Value;
  write(value: Value): unknown;
}

export type Shapes = Readonly<Record<string, Shape>>;

/** An object whose fields have these shapes. */
export type ObjectOf<All> = Fields<{
  [Name in keyof All]: All[Name] extends Shape<infer Value> ? Rule<Value> : never;
}>;

/** Parses a body. Throws `RAFT_INVALID_COMMAND` if it is not JSON, or if parsing would change it. */
export function jsonIn(body: Buffer): unknown {
  if (!isUtf8(body)) throw invalid("the body must be JSON in UTF-8");
  return orInvalid(() => exactJson(body.toString()), "the body must be JSON: ");
}

/** Returns the shape of a field that needs no conversion. */
function plain<Value>(rule: Rule<Value>, schema: Schema): Shape<NonNullable<Value>> {
  return {
    schema,
    read(name, json) {
      const [problem] = rule(name, json);
      if (problem !== undefined) throw invalid(problem);
      return json as NonNullable<Value>;
    },
    write: (value) => value,
  };
}

export function whole(rule: Rule<number | undefined>): Shape<number> {
  return plain(rule, { type: "integer", ...rule.bounds });
}

export function text(rule: Rule<string | undefined>): Shape<string> {
  return plain(rule, { type: "string" });
}

export function choice<const Value extends string>(...choices: readonly Value[]): Shape<Value> {
  return plain(oneOf(...choices), { type: "string", enum: choices });
}

export const flag: Shape<boolean> = plain(oneOf(true, false), { type: "boolean" });

export function maybe<Value>(shape: Shape<Value>): Shape<Value | undefined> {
  return { ...shape, isOptional: true };
}

export function list<Item>(item: Shape<Item>, maxItems?: number): Shape<readonly Item[]> {
  return {
    schema: { type: "array", items: item.schema, ...(maxItems !== undefined && { maxItems }) },
    read(name, json, clusters) {
      if (!Array.isArray(json)) throw invalid(`${name} must be a list, not ${format(json)}`);
      if (json.length > (maxItems ?? Infinity))
        throw invalid(`${name} must have at most ${maxItems} items, not ${json.length}`);
      return json.map((each, at) => item.read(`${name}[${at}]`, each, clusters));
    },
    write: (items) => items.map((each) => item.write(each)),
  };
}

/**
 * Returns the shape of an object with these fields and no others. If the field `value` has the shape `data`, the JSON can have a field
 * `bytes` in its place.
 */
export function object<All extends Shapes>(all: All, title?: string): Shape<ObjectOf<All>> {
  const entries = Object.entries(all);
  const hasValue = all["value"]?.schema === data.schema;
  const schema = schemaOf(all, hasValue);
  const names = Object.keys(schema.properties);
  return {
    schema: title === undefined ? schema : { title, ...schema },
    read(name, json, clusters) {
      const prefix = name && `${name}.`;
      if (!isObject(json) || Array.isArray(json))
        throw invalid(`${name || "the body"} must be an object, not ${format(json)}`);
      const unknown = Object.keys(json).find((field) => !names.includes(field));
      if (unknown !== undefined)
        throw invalid(`${prefix}${unknown} is not a field: there are ${names.join(", ")}`);
      const found: Record<string, unknown> = {};
      if (json["bytes"] !== undefined) {
        if (json["value"] !== undefined) throw invalid(`${prefix}value excludes ${prefix}bytes`);
        found["value"] = bytesIn(`${prefix}bytes`, json["bytes"]);
      }
      for (const [field, shape] of entries) {
        const given = json[field];
        if (given !== undefined) found[field] = shape.read(prefix + field, given, clusters);
        else if (shape.isOptional !== true && !(field in found))
          throw invalid(`${prefix}${field} is missing`);
      }
      return found as ObjectOf<All>;
    },
    write(value) {
      const json: Record<string, unknown> = {};
      for (const [field, shape] of entries) {
        const given: unknown = Reflect.get(value, field);
        if (field === "value" && given instanceof Uint8Array) json["bytes"] = given.toBase64();
        else if (given !== undefined) json[field] = shape.write(given);
      }
      return json;
    },
  };
}

/** Returns the shape of a tagged union. The field `type` selects the entry of `table` that defines the other fields. */
export function variants<Table extends Readonly<Record<string, Shapes>>>(
  title: string,
  table: Table,
): Shape<{ [Type in keyof Table]: { readonly type: Type } & ObjectOf<Table[Type]> }[keyof Table]> {
  const types = choice(...Object.keys(table));
  const shapes = new Map<string, Shape>();
  for (const [type, all] of Object.entries(table))
    shapes.set(
      type,
      object({ type: { ...types, schema: { type: "string", const: type } }, ...all }),
    );
  const shapeOf = (name: string, json: unknown): Shape =>
    shapes.get(types.read(`${name}.type`, isObject(json) ? json["type"] : undefined, [])) as Shape;
  return {
    schema: { title, oneOf: [...shapes.values()].map(({ schema }) => schema) },
    read: (name, json, clusters) => shapeOf(name, json).read(name, json, clusters) as never,
    write: (value) => shapeOf(title, value).write(value),
  };
}

const AS_GIVEN = { isSorted: false, maxLength: Infinity };

/** Maximum depth that `isOnlyJson` searches. `textOf` checks the limit of a deeper value. */
const SHALLOW = 32;

/** The shape of any value that the store can hold. */
export const data: Shape<PlainValue> = {
  schema: {
    description:
      'Any JSON. Bytes within it are {"$bytes": "BASE64"}, and a date is {"$date": "2030-01-31T12:00:00Z", "$bytes": null}.',
  },
  read: (name, json) => dataFrom(name, json, 0) as PlainValue,
  write: (value): unknown =>
    isObject(value) && !isOnlyJson(value)
      ? JSON.parse(textOf("the value", value, AS_GIVEN) ?? "")
      : value,
};

/** Returns whether a value needs no conversion: it has no bytes, no date, and no field that could need escaping. */
function isOnlyJson(value: unknown, depth = 0): boolean {
  if (!isObject(value))
    return typeof value === "number"
      ? Number.isFinite(value)
      : value === null || typeof value === "string" || typeof value === "boolean";
  if (!isPlainObject(value) || depth === SHALLOW) return false;
  if (Array.isArray(value))
    return !value.includes(undefined) && value.every((item) => isOnlyJson(item, depth + 1));
  for (const name in value)
    if (name[0] === "$" || !isOnlyJson(value[name], depth + 1)) return false;
  return true;
}

export const date: Shape<Date> = {
  schema: { type: "string", format: "date-time" },
  read(name, json) {
    const moment = dateIn(json);
    if (moment !== undefined && moment.getTime() >= 0) return moment;
    throw invalid(`${name} must be a date such as "2030-01-31T12:00:00Z", not ${format(json)}`);
  },
  write: (value) => value.toJSON(),
};

/** A log index (`id`), together with the id of the cluster whose log it refers to. After a restore, the same index can mean something else (consul#5358). */
export interface Place {
  readonly cluster: string;
  readonly id: number;
}

export const lease: Shape<Place> = opaque("lease", "a lease of leases/grant");
export const position: Shape<Place> = opaque("after", "the field after of an earlier answer");

export function invalid(problem: string): RaftError {
  return rejection("RAFT_INVALID_COMMAND", problem);
}

function opaque(kind: "lease" | "after", meaning: string): Shape<Place> {
  const form = new RegExp(String.raw`^${kind}-(\w{1,64})-([1-9]\d{0,15})$`);
  return {
    schema: { type: "string", description: `An opaque text: ${meaning}.` },
    read(name, json, clusters) {
      const [, cluster, digits] = (typeof json === "string" && form.exec(json)) || [];
      if (cluster === undefined || !Number.isSafeInteger(Number(digits)))
        throw invalid(`${name} must be ${meaning}, not ${format(json)}`);
      if (kind === "lease") clusters.push(cluster);
      return { cluster, id: Number(digits) };
    },
    write: ({ cluster, id }) => `${kind}-${cluster}-${id}`,
  };
}

function schemaOf(all: Shapes, hasValue: boolean): Schema & { readonly properties: Schema } {
  const entries = Object.entries(all);
  const properties = Object.fromEntries(entries.map(([field, { schema }]) => [field, schema]));
  const required = entries.flatMap(([field, shape]) => (shape.isOptional === true ? [] : [field]));
  const schema = { type: "object", properties, required, additionalProperties: false };
  if (!hasValue) return schema;
  return {
    ...schema,
    properties: { ...properties, bytes: { type: "string", contentEncoding: "base64" } },
    required: required.filter((field) => field !== "value"),
    ...(required.includes("value")
      ? { oneOf: [{ required: ["value"] }, { required: ["bytes"] }] }
      : { not: { required: ["value", "bytes"] } }),
  };
}

/**
 * Like `dataIn`, but refuses invalid bytes, because callers write this JSON by hand. The store checks the exact depth. It changes `json` in
 * place, because a copy would take longer than the parsing.
 */
function dataFrom(name: string, json: unknown, depth: number): unknown {
  if (!isObject(json)) return json;
  if (depth > 200) throw invalid(`${name} has too many nested arrays and objects`);
  if (Array.isArray(json)) {
    for (let at = 0; at < json.length; at += 1) json[at] = dataFrom(name, json[at], depth + 1);
    return json;
  }
  const fields = Object.keys(json);
  if (fields.includes("$bytes")) {
    const moment = orInvalid(() => dateFor(json), `${name}: `);
    if (moment !== undefined) return moment;
    if (fields.length === 1) return bytesIn(`$bytes in ${name}`, json["$bytes"]);
    throw invalid(`an object with $bytes in ${name} must have no other field`);
  }
  for (const field of fields) {
    const item = json[field];
    const converted = dataFrom(name, item, depth + 1);
    // `JSON.parse` has made each field an own one, so even `__proto__` is assigned like any other.
    if (converted !== item) Reflect.set(json, field, converted);
  }
  return fields.some(isLikeBytes) ? unescaped(json) : json;
}

function bytesIn(name: string, json: unknown): Uint8Array {
  const bytes = bytesInBase64(json);
  if (bytes !== undefined) return bytes;
  throw invalid(`${name} must be base64 with padding and without line breaks, not ${format(json)}`);
}
