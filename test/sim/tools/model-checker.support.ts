/** Set-ups for the model checker, and copies of it with known bugs. */

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { onTestFinished } from "vitest";
import type { explore } from "../../../sim/tools/model-checker/explore.ts";
import type { storyOf } from "../../../sim/tools/model-checker/story.ts";
import type { Budget } from "../../../sim/tools/model-checker/budget.ts";
import type { Setup } from "../../../sim/tools/model-checker/beginning.ts";
import type { Change } from "../../../sim/tools/mutants/mutant.ts";
import { copyMutated } from "./mutated.ts";
import { ROOT } from "../../support/paths.ts";

const NOTHING: Budget = {
  timeouts: 0,
  heartbeats: 0,
  proposals: 0,
  crashes: 0,
  wipes: 0,
  slowWrites: 0,
  snapshots: 0,
  transfers: 0,
  cancels: 0,
};

interface Explorer {
  readonly explore: typeof explore;
  readonly storyOf: typeof storyOf;
}

export function setupOf(nodes: number, budget: Partial<Budget>): Setup {
  const options = { preVote: false, checkQuorum: false };
  return { nodes, budget: { ...NOTHING, ...budget }, options };
}

/** Returns the model checker of a changed copy of the sources. */
export async function copyWith(name: string, changes: readonly Change[]): Promise<Explorer> {
  const folder = mkdtempSync(join(tmpdir(), "quorate-explore-"));
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }));
  const own = join(folder, name);
  copyMutated(ROOT, own, changes);
  const url = (file: string): string =>
    pathToFileURL(join(own, "sim", "tools", "model-checker", file)).href;
  const parts: unknown[] = [await import(url("explore.ts")), await import(url("story.ts"))];
  return Object.assign({}, ...parts) as Explorer;
}
