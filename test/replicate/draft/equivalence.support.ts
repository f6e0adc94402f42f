/** Compares a draft with plain JavaScript. */

import * as fc from "fast-check";
import { expect } from "vitest";
import { copy } from "../../../src/replicate/draft/copier.ts";
import { Draft } from "../../../src/replicate/draft/draft.ts";
import { Layer } from "../../../src/replicate/draft/overlays.ts";
import { applyPatch, overlayPatch } from "../../../src/replicate/draft/patch.ts";
import type { Patch } from "../../../src/replicate/draft/patch.ts";
import { Views } from "../../../src/replicate/draft/views.ts";
import { seed } from "../../support/seed.ts";
import { command, dump, initial, run } from "./programs.ts";

/** The commands of an entry, and the number of patches in flight that are applied after it. */
const entry = fc.record({
  commands: fc.array(fc.record({ command, throws: fc.nat(4).map((n) => n === 0) }), {
    maxLength: 4,
  }),
  applied: fc.nat(2),
});

export function check(numRuns: number): Promise<void> {
  const property = fc.property(fc.array(entry, { maxLength: 6 }), (entries) => {
    const [plain, state] = [initial(), initial()];
    const inFlight: { patch: Patch; expected: string }[] = [];
    let committed = dump(state);
    for (const { commands, applied } of entries) {
      const layer = new Layer();
      for (const { patch } of inFlight) overlayPatch(state, patch, layer);
      const draft = new Draft(state, layer);
      for (const { command: choices, throws } of commands) {
        const expected = run(throws ? copy(plain) : plain, choices);
        expect(
          draft.run(
            (view) => run(view, choices),
            () => !throws,
          ),
        ).toBe(expected);
      }
      const patch = JSON.parse(JSON.stringify(draft.finish() ?? [[]])) as Patch;
      inFlight.push({ patch, expected: dump(plain) });
      expect(dump(state)).toBe(committed);
      for (const each of inFlight.splice(0, applied)) {
        applyPatch(state, each.patch);
        expect(dump(state)).toBe((committed = each.expected));
      }
    }
    for (const { patch } of inFlight) applyPatch(state, patch);
    expect(dump(state)).toBe(dump(plain));
    expect(new Views().read(state, dump)).toBe(dump(plain));
  });
  return fc.assert(property, { seed, numRuns });
}
