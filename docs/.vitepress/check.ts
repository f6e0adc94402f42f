/** Checks the built site: each link within it leads to a file and a heading, and no page loads anything from another host. */

import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";

const ORIGIN = "https://site.invalid";
const POLICY = `<meta http-equiv="Content-Security-Policy" content="default-src 'self' 'unsafe-inline' 'unsafe-eval' data:">`;

const filesIn = (folder: string): string[] =>
  readdirSync(folder, { recursive: true, encoding: "utf8" });

/** Lets browsers refuse requests to other hosts. This also covers those of scripts, which `problemsOf` cannot see. */
export function forbidOtherHosts(folder: string): void {
  for (const file of filesIn(folder).filter((each) => each.endsWith(".html"))) {
    const html = readFileSync(join(folder, file), "utf8");
    // The playground has a stricter policy of its own.
    if (html.includes('<meta http-equiv="Content-Security-Policy"')) continue;
    if (!html.includes("<head>")) throw new Error(`${file} has no <head>`);
    writeFileSync(join(folder, file), html.replace("<head>", `<head>${POLICY}`));
  }
}

/** Returns a line for each dead link, and for each file from another host. `base` is the path of the site, such as `/quorate/`. */
export function problemsOf(folder: string, base: string): string[] {
  const texts = new Map(
    filesIn(folder).map((file) => [
      base + file,
      /\.(?:html|css|svg)$/.test(file) ? readFileSync(join(folder, file), "utf8") : "",
    ]),
  );
  return [...texts].flatMap(([path, text]) =>
    addressesIn(path, text).flatMap(({ address, isLoaded }) => {
      const { protocol, origin, pathname, hash } = new URL(address, ORIGIN + path);
      if (protocol === "data:") return [];
      if (origin !== ORIGIN) return isLoaded ? `${path} loads ${address} from another host` : [];
      const target = texts.get(decodeURIComponent(pathname).replace(/\/$/, "/index.html"));
      const hasHeading =
        hash === "" || target?.includes(` id="${decodeURIComponent(hash.slice(1))}"`);
      return target !== undefined && hasHeading ? [] : `${path} has the dead link ${address}`;
    }),
  );
}

/** The browser loads all addresses by itself, except those of links. */
function addressesIn(path: string, text: string): { address: string; isLoaded: boolean }[] {
  if (path.endsWith(".css"))
    return [...text.matchAll(/(?:url\(|@import *(?=["']))["']?([^"')]+)/g)].map(
      ([, address = ""]) => ({ address, isLoaded: true }),
    );
  const markup = text.replaceAll(/(<script\b[^>]*>)[^]*?<\/script>/g, "$1");
  return [...markup.matchAll(/<(\w+)[^<>]*? (?:href|src)="([^"]*)"/g)].map(
    ([, tag, address = ""]) => ({ address, isLoaded: tag !== "a" }),
  );
}
