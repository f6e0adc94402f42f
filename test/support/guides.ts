/** Reads guides, so that tests check what they say. */

import { readFileSync } from "node:fs";

/** Returns the text of these pages of `docs/guides`, one after the other. */
export function guideText(...names: readonly string[]): string {
  return names
    .map((name) => readFileSync(new URL(`../../docs/guides/${name}.md`, import.meta.url), "utf8"))
    .join("\n");
}

/** Returns the README of a folder in `examples`. */
export function exampleReadme(name: string): string {
  return readFileSync(new URL(`../../examples/${name}/README.md`, import.meta.url), "utf8");
}

/** Each of these frameworks has a folder in `examples`, whose README is its guide. */
export const FRAMEWORKS = [
  "express",
  "hono",
  "nestjs",
  "nextjs",
  "nuxt",
  "react-router",
  "sveltekit",
];
