/**
 * Settings of `npm run tool -- site`, which writes the site to `dist/site`. The script runs VitePress with `npx`, so `npm ci` does not install it.
 * All paths are relative to the root of the repository.
 */

import { execFileSync } from "node:child_process";
import { cpSync, readFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { forbidOtherHosts, problemsOf } from "./check.ts";
import { sectionsIn } from "./contents.ts";
import type { Item } from "./contents.ts";
import { writePages } from "./pages.ts";

const SOURCES = resolve("dist/site-sources");
const SITE = resolve("dist/site");
/** Makes room for long lines of code, and fits tables on a phone and the menu on a tablet. */
const STYLE = `
  :root:root { --vp-layout-max-width: 1640px; --vp-code-font-size: 0.82em; }
  #app .VPDoc .content-container { max-width: 960px; }
  @media (max-width: 640px) { #app .vp-doc :is(td, th) { padding: 4px; font-size: 12px; } }
  #app .VPNavBarMenuLink { padding: 0 8px; }`;

const { description, version } = JSON.parse(readFileSync("package.json", "utf8")) as {
  readonly description: string;
  readonly version: string;
};
const sections = sectionsIn(readFileSync("docs/README.md", "utf8"));
writePages(SOURCES);

const firstLinkOf = ({ link, items: [first] = [] }: Item): string | undefined =>
  link ?? (first && firstLinkOf(first));

/** Adds the pages that VitePress does not make, and checks the whole site. `base` is its path on the server. */
function finish(base: string): void {
  cpSync("dist/bundles/playground.html", join(SITE, "playground.html"));
  const options = ["--out", join(SITE, "api"), "--titleLink", base];
  execFileSync("npm", ["run", "--silent", "tool", "--", "reference", ...options], {
    stdio: "inherit",
  });
  forbidOtherHosts(SITE);
  const problems = problemsOf(SITE, base);
  if (problems.length > 0) throw new Error(`The site is broken:\n${problems.join("\n")}`);
}

export default {
  title: "quorate",
  description,
  srcDir: SOURCES,
  outDir: SITE,
  cacheDir: resolve("dist/site-cache"),
  head: [
    // Without an icon, browsers ask for one outside of the base path.
    ["link", { rel: "icon", href: "data:," }],
    ["style", {}, STYLE],
  ],
  // The pages share one file with the sidebar, instead of repeating it.
  metaChunk: true,
  // These settings read Markdown as GitHub does.
  markdown: {
    attrs: { disable: true },
    anchor: {
      slugify: (heading: string) =>
        heading
          .toLowerCase()
          .replaceAll(/[^\w\s-]/g, "")
          .replaceAll(" ", "-"),
    },
  },
  themeConfig: {
    nav: [
      ...sections.map((section) => ({
        text: section.text,
        link: firstLinkOf(section),
        activeMatch: `/docs/${section.text.toLowerCase()}/`,
      })),
      // With a target, the browser loads the page itself, instead of the router of VitePress.
      { text: "API", link: "/api/", target: "_self" },
      { text: "Playground", link: "/playground.html", target: "_self" },
    ],
    sidebar: [{ text: `Contents of ${version}`, link: "/docs/" }, ...sections],
    outline: [2, 3],
    search: {
      provider: "local",
      options: {
        detailedView: true,
        miniSearch: {
          // A code such as RAFT_NO_SPACE is one word.
          options: { tokenize: (text: string) => text.match(/\w+/g) ?? [] },
          searchOptions: { combineWith: "AND", fuzzy: 0.1 },
        },
      },
    },
  },
  // The index of the search is large, but only a search loads it.
  vite: { build: { chunkSizeWarningLimit: 2000 } },
  buildEnd: ({ site }: { readonly site: { readonly base: string } }) => finish(site.base),
};
