/**
 * Finds out whether a function has changed a state.
 *
 * A read with `unsafeBareState` must get the real objects, as in production. A comparison of texts would miss an object that was frozen, and a field that a
 * library hides in it. So the record has the parts of each object, and compares them by identity.
 */

import { isDate, isMap, isSet, isUint8Array } from "node:util/types";
import { base64Of, stepOf } from "../../../src/raft/codec/values.ts";
import { isObject } from "../../../src/raft/util/objects.ts";
import { valueText } from "../operation.ts";

interface Parts {
  /** The values of the fields, by key. */
  readonly fields: ReadonlyMap<string | symbol, unknown>;
  /** All else that can change, such as the order of the keys and the items of a `Map`. */
  readonly rest: readonly unknown[];
}

/** Records all objects that a state reaches. The returned function names a part that has changed since, such as `state.rows[2].at`. */
export function recordState(root: object): () => string | undefined {
  const paths = new Map<object, () => string>([[root, () => "state"]]);
  const record = new Map<object, Parts>();
  const reach = (part: unknown, path: () => string): void => {
    if (isObject(part) && !paths.has(part)) paths.set(part, path);
  };
  // The loop also visits the objects that it adds.
  for (const [item, path] of paths) {
    const parts = partsOf(item);
    record.set(item, parts);
    for (const [key, part] of parts.fields) reach(part, () => path() + stepIn(item, key));
    if (!isMap(item) && !isSet(item)) continue;
    for (const [key, part] of item.entries()) {
      reach(key, () => `an item of ${path()}`);
      reach(part, () => `${path()}.get(${valueText(key)})`);
    }
  }
  return () => {
    for (const [item, before] of record) {
      const step = changedStep(item, before);
      if (step !== undefined) return `${paths.get(item)?.()}${step}`;
    }
    return undefined;
  };
}

/** Returns the step to a field that has changed, or `""` if the object has changed in another way. */
function changedStep(item: object, before: Parts): string | undefined {
  const { fields, rest } = partsOf(item);
  for (const [key, part] of fields)
    if (!Object.is(part, before.fields.get(key))) return stepIn(item, key);
  const isSame = rest.every((part, at) => Object.is(part, before.rest[at]));
  return isSame && rest.length === before.rest.length ? undefined : "";
}

function partsOf(item: object): Parts {
  const keys = isUint8Array(item) ? [] : Reflect.ownKeys(item);
  const rest: unknown[] = [...keys, Object.getPrototypeOf(item), Object.isExtensible(item)];
  if (isUint8Array(item)) rest.push(base64Of(item));
  else if (isDate(item)) rest.push(Number(item));
  else if (isMap(item) || isSet(item)) for (const entry of item.entries()) rest.push(...entry);
  // A getter must not run.
  const valueOf = (key: string | symbol): unknown =>
    Object.getOwnPropertyDescriptor(item, key)?.value;
  return { fields: new Map(keys.map((key) => [key, valueOf(key)])), rest };
}

function stepIn(item: object, key: string | symbol): string {
  const name = String(key);
  return stepOf(Array.isArray(item) && /^\d+$/.test(name) ? Number(name) : name);
}
