/** Writes the Markdown files of the site: the documents of the package, and a page for each file or folder to which they link. */

import { execFileSync } from "node:child_process";
import { cpSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { posix } from "node:path";

const { dirname, extname, join, relative } = posix;

const IMAGE = /\.(?:png|svg)$/;
/** Finds a relative link in the first group. It also matches code, so that a link in code stays as it is. */
const LINK = /^ *```[^]*?^ *```|`[^`\n]*`|\]\((?!\w+:)([^)#]+)/gm;
/** The languages of files whose extension VitePress does not know. */
const LANGUAGES: Readonly<Record<string, string>> = {
  "": "docker",
  cjs: "js",
  mjs: "js",
  service: "ini",
  timer: "ini",
};

/** Returns the Markdown file that shows a document or another file. VitePress would read brackets in its name as parameters. */
export function pageOf(path: string): string {
  if (/\.md(?:#|$)/.test(path)) return path.replace("README.md", "index.md");
  return `${path.replaceAll(/[^\w./-]/g, "_")}.md`;
}

export function writePages(folder: string): void {
  const packed = packedFiles();
  const filesIn = (path: string): string[] => packed.filter((each) => each.startsWith(`${path}/`));
  const pending = new Set(packed.filter((path) => path.endsWith(".md")));
  rmSync(folder, { recursive: true, force: true });
  for (const path of packed.filter((each) => IMAGE.test(each))) cpSync(path, join(folder, path));

  /** Returns the link to the page of `target`, and notes that this page is needed. */
  const linkTo = (target: string, from: string): string => {
    const path = filesIn(target).length > 0 ? join(target, "README.md") : target;
    if (path === target && !packed.includes(path))
      throw new Error(`${from} links to ${target}, which is not in the package`);
    if (IMAGE.test(path)) return `./${relative(dirname(from), path)}`;
    pending.add(path);
    return relative(dirname(from), pageOf(path));
  };

  const textOf = (path: string): string => {
    if (!path.endsWith(".md")) return listingOf(path);
    const place = dirname(path);
    const text = packed.includes(path) ? readFileSync(path, "utf8") : `# ${place}\n`;
    const linked = text.replaceAll(LINK, (match, link: string | undefined) =>
      link === undefined ? match : `](${linkTo(join(place, link).replace(/\/$/, ""), path)}`,
    );
    if (!/^(?:examples|deploy)\/(?:.*\/)?README\.md$/.test(path)) return linked;
    const files = filesIn(place).filter((file) => file !== path);
    const list = files.map((file) => `- [\`${relative(place, file)}\`](${linkTo(file, path)})`);
    return `${linked}\n## Files\n\n${list.join("\n")}\n`;
  };

  // The loop also visits the paths that `linkTo` adds.
  for (const path of pending) {
    mkdirSync(dirname(join(folder, pageOf(path))), { recursive: true });
    writeFileSync(join(folder, pageOf(path)), textOf(path));
  }
}

function packedFiles(): string[] {
  const options = ["pack", "--dry-run", "--json", "--ignore-scripts"];
  const output = execFileSync("npm", options, { encoding: "utf8" });
  const packages = Object.values<{ files: { path: string }[] }>(JSON.parse(output));
  return packages.flatMap(({ files }) => files.map(({ path }) => path));
}

function listingOf(path: string): string {
  const extension = extname(path).slice(1);
  return [
    "---\nsearch: false\naside: false\nprev: false\nnext: false\n---\n",
    `# \`${posix.basename(path)}\`\n`,
    `In your project, this file is \`node_modules/quorate/${path}\`.\n`,
    `~~~~${LANGUAGES[extension] ?? extension}\n${readFileSync(path, "utf8")}~~~~\n`,
  ].join("\n");
}
