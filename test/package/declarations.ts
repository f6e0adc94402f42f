/** Collects the built declarations of the exports, and of all types that they use, whether those are exported or not. */

import { readFileSync } from "node:fs";
import { dirname, join } from "node:path";

/** A name at the top level of a file. */
type Place = readonly [file: string, name: string];

interface Scope {
  /** The statements of each name. A function can have several. */
  readonly declared: Map<string, string[]>;
  /** The names that the file imports or exports from another file of the package. */
  readonly links: Map<string, Place>;
  /** The files of `export * from`. */
  readonly merged: string[];
}

const DECLARATION =
  /^(?:export )?(?:declare )?((?:abstract )?(?:function|class|const|interface|type) ([\w$]+)[^]*)/;
const LINKS = /^(?:import|export) (?:type )?\{([^}]*)\} from "(\.[^"]+)"/;
const INLINE_IMPORT = /import\("(\.[^"]+)"\)\.([\w$]+)/g;

/** Returns the declarations without comments and paths, sorted by name. So a moved or reworded declaration stays the same. */
export function declarationsOf(exported: readonly Place[]): string {
  const scopes = new Map<string, Scope>();
  const found = new Map<string, readonly [name: string, text: string]>();
  const visit = ([file, name]: Place): boolean => {
    const { declared, links, merged } = scopes.getOrInsertComputed(file, scopeOf);
    const [text, link] = [declared.get(name)?.join("\n"), links.get(name)];
    if (text === undefined) return link ? visit(link) : merged.some((each) => visit([each, name]));
    if (found.has(`${file} ${name}`)) return true;
    found.set(`${file} ${name}`, [name, text.replaceAll(INLINE_IMPORT, "$2")]);
    for (const [, path = "", used = ""] of text.matchAll(INLINE_IMPORT))
      visit([fileAt(file, path), used]);
    // A word before a colon names a field or a parameter, except in a conditional type, which has a space there.
    for (const [used] of text.matchAll(/(?<![\w$"])[\w$]+(?![\w$"]|\??:)/g)) visit([file, used]);
    return true;
  };
  for (const place of exported)
    if (!visit(place)) throw new Error(`cannot find the declaration of ${place[1]} in ${place[0]}`);
  const sorted = [...found.values()].toSorted((a, b) => (a.join(" ") < b.join(" ") ? -1 : 1));
  return sorted.map(([, text]) => `${text}\n`).join("\n");
}

function scopeOf(file: string): Scope {
  const scope: Scope = { declared: new Map(), links: new Map(), merged: [] };
  const code = readFileSync(file, "utf8")
    .replaceAll(/^\s*\/\*\*.*?\*\/\n?/gms, "")
    .replaceAll(/^\s*(?:#private;|private .*;)\n/gm, "");
  // The compiler begins each statement in the first column, with a keyword.
  for (const statement of code.split(/^(?=[a-z])/m)) {
    const [, text, name] = DECLARATION.exec(statement) ?? [];
    if (text && name) scope.declared.getOrInsert(name, []).push(text.trimEnd());
    const [, whole] = /^export (?:type )?\* from "(\.[^"]+)"/.exec(statement) ?? [];
    if (whole) scope.merged.push(fileAt(file, whole));
    const [, list = "", path = ""] = LINKS.exec(statement) ?? [];
    for (const [, theirs = "", own = theirs] of list.matchAll(
      /(?:type )?([\w$]+)(?: as ([\w$]+))?/g,
    ))
      scope.links.set(own, [fileAt(file, path), theirs]);
  }
  return scope;
}

function fileAt(from: string, path: string): string {
  return join(dirname(from), path.replace(/\.[jt]s$/, ".d.ts"));
}
