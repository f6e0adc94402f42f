/** Tests the index of the documents, and the check that `npm run tool -- site` makes of its result. */

import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { expect, test } from "vitest";
import { problemsOf } from "../../docs/.vitepress/check.ts";
import { sectionsIn, type Item } from "../../docs/.vitepress/contents.ts";
import { temporaryFolder } from "../tools/cli/support.ts";
import { pathsIn } from "../support/paths.ts";

const docs = fileURLToPath(new URL("../../docs", import.meta.url));
const linksOf = ({ link, items = [] }: Item): string[] =>
  link === undefined ? items.flatMap(linksOf) : [link];

test("docs/README.md lists each document in the section that is named like its folder", () => {
  const sections = sectionsIn(readFileSync(join(docs, "README.md"), "utf8"));
  const listed = sections.flatMap((section) =>
    linksOf(section).filter((link) => link.startsWith(`/docs/${section.text.toLowerCase()}/`)),
  );

  const documents = pathsIn(docs)
    .filter((name) => name.endsWith(".md") && !/^(?:README|contributing\/)/.test(name))
    .map((name) => `/docs/${name}`);

  expect(listed.toSorted()).toEqual(documents.toSorted());
});

test("the check of the site finds dead links and files from other hosts", async () => {
  const folder = await temporaryFolder();
  const good = ["/base/", "#top", "style.css", "https://example.org/"];
  const dead = ["gone.html", "index.html#gone", "/style.css"];
  const links = [...good, ...dead].map((link) => `<a class="link" href="${link}">`).join("");
  writeFileSync(join(folder, "index.html"), `<h1 id="top">${links}<img src="//example.org/a.png">`);
  writeFileSync(join(folder, "style.css"), '@import "https://example.org/font.css";');

  expect(problemsOf(folder, "/base/")).toEqual([
    ...dead.map((link) => `/base/index.html has the dead link ${link}`),
    "/base/index.html loads //example.org/a.png from another host",
    "/base/style.css loads https://example.org/font.css from another host",
  ]);
});
