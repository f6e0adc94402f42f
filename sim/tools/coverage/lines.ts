/** Turns the coverage that V8 writes into the lines of each source file that have run, and those that have not. */

import { SourceMap, type SourceMapPayload } from "node:module";

/** A part of a script, in UTF-16 code units, and how often it has run. */
interface Range {
  readonly startOffset: number;
  readonly endOffset: number;
  readonly count: number;
}

/** A function. Its first range is its whole text. */
export interface FunctionCoverage {
  readonly functionName: string;
  readonly ranges: readonly Range[];
}

/** A line of code. `number` is its place in the source file, from 1. */
export interface Line {
  readonly number: number;
  readonly hasRun: boolean;
}

/**
 * Matches the start of a line that does something. A line that only opens or closes a block, or imports a module, does not. The match
 * includes `export` and `static`, which run even if their function is never called.
 */
const CODE = /^\s*(?=\S)(?![\s()[\]{};,]*$|import |export [{*]|\/\/|else \{$)(export |static )?/;

/** Matches a function that is empty or only returns a literal, such as the default of a callback. */
const EMPTY = /^[\w ]*\([\w, ]*\) (\{ *\}|=> (undefined|true|false|0))$/;

/**
 * Returns the lines of code in a compiled script without comments. `runs` has the ranges of each thread that has loaded the script. A
 * line has run if its first character has.
 */
export function linesOf(
  script: string,
  map: SourceMapPayload,
  runs: readonly (readonly Range[])[],
): readonly Line[] {
  const sourceMap = new SourceMap(map);
  const marks = runs.map((ranges) => marksOf(ranges, script.length));
  const lines: Line[] = [];
  let offset = 0;
  for (const [at, text] of script.split("\n").entries()) {
    const column = CODE.exec(text)?.[0].length;
    if (column !== undefined) {
      const { originalLine = 0 } = { ...sourceMap.findEntry(at, column) };
      const hasRun = marks.some((each) => each[offset + column] === 1);
      lines.push({ number: originalLine + 1, hasRun });
    }
    offset += text.length + 1;
  }
  return lines;
}

/**
 * Returns the names of the functions of a script that no thread has called. A callback without a name counts as a part of the function
 * around it, and a function that does nothing does not count.
 */
export function uncalledIn(
  script: string,
  threads: readonly (readonly FunctionCoverage[])[],
): readonly string[] {
  const counts = ({ functionName, ranges: [whole] }: FunctionCoverage): boolean =>
    /^[^<]/.test(functionName) && !EMPTY.test(script.slice(whole?.startOffset, whole?.endOffset));
  const all = threads.flat().filter(counts);
  const placeOf = ({ ranges: [whole] }: FunctionCoverage) =>
    `${whole?.startOffset} ${whole?.endOffset}`;
  const called = new Set(all.filter(({ ranges }) => ranges[0]?.count !== 0).map(placeOf));
  return [
    ...new Set(all.filter((each) => !called.has(placeOf(each))).map((each) => each.functionName)),
  ];
}

/** Describes the lines that have not run, such as `3, 10-14`. */
export function gapsIn(lines: readonly Line[]): string {
  const gaps: number[][] = [];
  for (const [at, { number, hasRun }] of lines.entries()) {
    if (hasRun) continue;
    if (lines[at - 1]?.hasRun === false) gaps.at(-1)?.splice(1, 1, number);
    else gaps.push([number]);
  }
  return gaps.map((gap) => gap.join("-")).join(", ");
}

/** Returns 1 for each character that has run. Ranges are nested, and the innermost one counts. */
function marksOf(ranges: readonly Range[], length: number): Uint8Array {
  const marks = new Uint8Array(length);
  const size = ({ startOffset, endOffset }: Range): number => endOffset - startOffset;
  for (const { startOffset, endOffset, count } of ranges.toSorted((a, b) => size(b) - size(a)))
    marks.fill(Math.min(1, count), startOffset, endOffset);
  return marks;
}
