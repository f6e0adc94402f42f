/** Estimates by how much a draft changes the size of the state. A full disk still takes the commands that make the state smaller. */

import { isObject } from "../../raft/util/objects.ts";
import { kindOf } from "../../raft/codec/values.ts";
import { isOpaque } from "./contents.ts";
import type { Changes } from "./diff.ts";
import { KeyedOverlay, ListOverlay, type Layer } from "./overlays.ts";

/** Returns the size of the values that the draft has written, minus that of the values which they replace. The unit is about a byte. */
export function growthOf({ under, layer }: Changes): number {
  const [before, after]: [unknown[], unknown[]] = [[], []];
  for (const overlay of layer.overlays.values())
    if (overlay instanceof KeyedOverlay) {
      const { isCleared, deleted, changed, added } = overlay;
      for (const keys of isCleared ? [overlay.under.keys()] : [deleted, changed?.keys()])
        for (const key of keys ?? []) before.push(key, overlay.under.get(key));
      for (const entries of [changed, added])
        for (const entry of entries ?? []) after.push(...entry);
    } else if (overlay instanceof ListOverlay) {
      // The positions of a splice count the earlier splices.
      let shift = 0;
      overlay.replay({
        set: (at, value) => void (before.push(overlay.under.get(at)), after.push(value)),
        splice(start, count, values) {
          for (let at = 0; at < count; at += 1) before.push(overlay.under.get(start - shift + at));
          for (const value of values) after.push(value);
          shift += values.length - count;
        },
      });
    }
  return sizeOfAll(after, layer) - sizeOfAll(before, under);
}

function sizeOfAll(left: unknown[], layer: Layer): number {
  const seen = new Set<object>();
  let size = 0;
  while (left.length > 0) {
    const value = left.pop();
    size +=
      typeof value === "string" ? 2 + value.length : value === undefined || value === null ? 1 : 2;
    if (!isObject(value) || seen.has(value)) continue;
    seen.add(value);
    const kind = kindOf(value);
    if (isOpaque(kind)) size += ArrayBuffer.isView(value) ? value.byteLength : 0;
    else if (kind === "Array") {
      const list = layer.list(value);
      for (let at = 0; at < list.length; at += 1) left.push(list.get(at));
    } else {
      const content = layer.keyed(value, kind);
      for (const key of content.keys()) left.push(key, content.get(key));
    }
  }
  return size;
}
