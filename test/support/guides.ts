/** Reads guides, so that tests check what they say. */

import { readFileSync } from "node:fs";

/** Returns the text of these pages of `docs/guides`, one after the other. */
export function guideText(...names: readonly string[]): string {
  return names
    .map((name) => readFileSync(new URL(`../../docs/guides/${name}.md`, import.meta.url), "utf8"))
    .join("\n");
}

/** Each of these frameworks has a guide and a folder in `examples` with its name. */
export const FRAMEWORKS = [
  "express",
  "hono",
  "nestjs",
  "nextjs",
  "nuxt",
  "react-router",
  "sveltekit",
];
