/** Makes the navigation of the site from `docs/README.md`. */

import { posix } from "node:path";
import { pageOf } from "./pages.ts";

export interface Item {
  readonly text: string;
  readonly link?: string;
  readonly collapsed?: boolean;
  readonly items?: Item[];
}

/** Each `##` begins a section, and each `###` a group in it. A list item that begins with a link is a page. */
export function sectionsIn(index: string): Item[] {
  const sections: Item[] = [];
  let items: Item[] = [];
  const lines = index.matchAll(/^(?:(###?) (.*)|- \[(.*?)\]\((.*?)\))/gm);
  for (const [, level, heading = "", text = "", path = ""] of lines) {
    if (level === undefined) {
      items.push({ text, link: `/${pageOf(posix.join("docs", path))}` });
      continue;
    }
    items = [];
    const parent = level === "##" ? sections : sections.at(-1)?.items;
    parent?.push({ text: heading, items, collapsed: level === "###" });
  }
  return sections;
}
