/**
 * Compares copies of keys with the model. `consistent-watches`: a copy equals the store at one log index, which never decreases. `instances-stay-registered`: an instance stays in the
 * registry unless its lease expires.
 */

import type { LogIndex } from "../../../../src/core/types.ts";
import type { Changes } from "../../../../src/store/watch/protocol/changes.ts";
import type { PlainValue, StoredValue } from "../../../../src/store/protocol/values.ts";
import { deepEqual } from "../../util/deep-equal.ts";
import { inModel, type StepCheck } from "../clients/process.ts";
import { isDataOf, type StoreModel } from "../model/store-model.ts";

type Keys = ReadonlyMap<string, PlainValue>;

/** Checks that the store had these keys at one log index between `from` and `until`, by default the last one. */
export type View = (keys: Keys, from?: LogIndex, until?: LogIndex) => StepCheck;

/** Returns the check for one copy of all keys with a prefix. Without `until`, the copy must not go back to an earlier index. */
export function viewOf(prefix: string): View {
  let reached: LogIndex = 0;
  return (keys, from = 0, until) =>
    inModel("consistent-watches", ({ model: { store, lastIndex } }) => {
      const first = until === undefined ? Math.max(from, reached) : from;
      const last = until ?? lastIndex;
      const all = [...store.keys.filter((key) => key.startsWith(prefix)), ...keys.keys()];
      const valueAt = (key: string, index: LogIndex): StoredValue | undefined =>
        key.startsWith(prefix) ? store.at(key, index)?.value : undefined;
      let wrong: string | undefined;
      for (let index = first; index <= last; index += 1) {
        const differs = (key: string): boolean => !isDataOf(valueAt(key, index), keys.get(key));
        if (wrong === undefined || !differs(wrong)) wrong = all.find(differs);
        if (wrong !== undefined) continue;
        if (until === undefined) reached = index;
        return undefined;
      }
      return `has keys with the prefix "${prefix}" that the store had at no index from ${first} to ${last}; at the last one, ${wrong} differs`;
    });
}

/** The client has all keys of the store at this index. */
export function hasCopy(copy: Keys, index: LogIndex): StepCheck {
  return ({ model: { store }, report }) => {
    const differs = (key: string): boolean => !isDataOf(store.at(key, index)?.value, copy.get(key));
    const key = [...store.keys, ...copy.keys()].find(differs);
    if (key === undefined) return;
    const [found, expected] = [copy.get(key), store.at(key, index)?.value];
    report(
      "consistent-watches",
      `has the value ${JSON.stringify(found)} for ${key} at index ${index}, expected ${JSON.stringify(expected)}`,
    );
  };
}

/** Returns what is wrong with the changes of all keys after a log index: one that the store has not made, or one that is missing. */
export function problemOfChanges(
  store: StoreModel,
  after: LogIndex,
  { index: end, changes }: Changes,
): string | undefined {
  /** The log index up to which the changes of each key are known. */
  const known = new Map<string, LogIndex>();
  const isKnown = (key: string, index: LogIndex): boolean =>
    store.at(key, known.get(key) ?? after)?.modifiedIndex === store.at(key, index)?.modifiedIndex;
  for (const { key, index, value } of changes) {
    const isInOrder = index > (known.get(key) ?? after) && index <= end;
    if (!isInOrder || !deepEqual(store.at(key, index)?.value, value))
      return `gets a wrong change of ${key} at index ${index}`;
    if (!isKnown(key, index - 1)) return `misses a change of ${key} before index ${index}`;
    known.set(key, index);
  }
  const missed = store.keys.find((key) => !isKnown(key, end));
  return missed === undefined ? undefined : `misses a change of ${missed} up to index ${end}`;
}

/** The instance with this key is registered, and has not been released. */
export function isListed(key: string): StepCheck {
  return inModel("instances-stay-registered", ({ model }) =>
    model.store.givenUp.has(key)
      ? "was missing in the registry, although its lease had not expired"
      : undefined,
  );
}
