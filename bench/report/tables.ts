/** The figures of a run as tables: a row for each quantity and load, and columns for the systems and their ratios. */

import type { Section } from "../options.ts";
import type { Figure, Label, Load, Results } from "../results.ts";
import { estimateOf, ratioOf, type Estimate } from "../statistics.ts";

/** The first column has text, and the others have numbers. */
export interface Table {
  readonly columns: readonly string[];
  readonly rows: readonly (readonly string[])[];
}

export const TITLES: Readonly<Record<Section, string>> = {
  writes: "Writes of clients that share 8 connections",
  reads: "Linearizable reads of clients that share 8 connections",
  latency: "Writes that are sent at a fixed rate",
  locks: "Locks that are taken and released",
  jobs: "Jobs that are added, run and finished; the latency ends when the handler starts",
  failover: "From a SIGKILL of the leader to the next acknowledged write",
  "failover-frozen": "From a SIGSTOP of the leader to the next acknowledged write",
  "failover-embed": "The same for services that call embed; one of the followers writes",
  overload:
    "Writes of 16 KiB with a time limit of 2 s, offered below and above the capacity of each system",
  "single-jobs": "One job at a time, from enqueue to its handler, in each of several new clusters",
  workflows: "Workflows with five steps, 1,000 at a time, and one member with sleeping workflows",
  "service-jobs": "Workflows with five steps and jobs, 1,000 at a time, in a service on a follower",
  library:
    "Raft alone: three members of replicate, by default with the callers in the leader's process",
  "service-reads":
    "One read at a time in a service on a follower, of 10,000 keys that it has read before",
  snapshots: "Three members of replicate with a large state, each with one writer and one reader",
  ycsb: "The mixes of YCSB in three services, with lease reads and 10,000 zipfian keys",
  commands: "Commands of a module that change a row of 120 bytes, in a service on a follower",
  "shop-queries": "A shop in three services: queries of 16 callers on a follower",
  "shop-commands":
    "A shop in three services: commands of 64 callers with five reads and three writes",
  "shop-mixed": "A shop in four services: queries of three of them, which also send commands",
  "shop-instance": "A new instance of a shop",
  "shop-watches": "Watches of one service, if a tenth of the writes is watched",
  "shop-migration":
    "A migration of all orders of a shop, while a caller sends commands and queries",
  adapters: "The adapters in a service on a follower with lease reads, next to those for Redis",
  start:
    "A new service that calls embed, from the start of its process to its first write, and a restart of one of three",
  footprint: "Resident memory of one process, after each key was written twice",
};

/** Returns a table of the main figures of all sections. */
export function summaryOf(figures: readonly Figure[], versions?: Results["versions"]): Table {
  return tableOf(
    figures.filter(({ isDetail }) => isDetail !== true),
    versions,
  );
}

/** Returns a table. Rows with the same quantity are next to each other. The column of another system names its version. */
export function tableOf(figures: readonly Figure[], versions: Results["versions"] = {}): Table {
  const others = [...new Set(figures.map(({ system }) => system))].filter(
    (system) => system !== "quorate",
  );
  const rows = groupedBy(figures, ({ section, what, load }) => `${section} ${what} ${load?.unit}`)
    .flatMap((group) => groupedBy(group, labelText))
    .map((row) => {
      const [ours, ...theirs] = ["quorate", ...others].map((name) => {
        const figure = row.find(({ system }) => system === name);
        return figure && estimateOf(figure.clusters);
      });
      const cells = theirs.flatMap((other) => [
        other === undefined ? "" : numberText(other.value),
        withNoise(ours && other && ratioOf(ours, other), ratioText),
      ]);
      return [labelText(row[0]), withNoise(ours, numberText), ...cells];
    });
  const titles = others.map((name) => `${name} ${versions[name] ?? ""}`.trimEnd());
  return { columns: ["", "quorate", ...titles.flatMap((title) => [title, "ratio"])], rows };
}

/** Groups items with the same key, in the order of their first appearance. */
export function groupedBy<Item>(
  items: readonly Item[],
  keyOf: (item: Item) => string,
): [Item, ...Item[]][] {
  return [...Map.groupBy(items, keyOf).values()] as [Item, ...Item[]][];
}

export function labelText({ what, load }: Label): string {
  return load === undefined ? what : `${what}, ${loadText(load)}`;
}

export function loadText({ count, unit }: Load): string {
  return `${count.toLocaleString("en-US")} ${count === 1 ? unit.replace(/s\b/, "") : unit}`;
}

/** Keeps three significant digits: the noise makes further ones meaningless. */
function numberText(value: number): string {
  return value.toLocaleString("en-US", {
    minimumSignificantDigits: 3,
    maximumSignificantDigits: 3,
  });
}

function ratioText(value: number): string {
  return value.toFixed(value < 10 ? 2 : 1);
}

function withNoise(estimate: Estimate | undefined, format: (value: number) => string): string {
  if (estimate === undefined) return "";
  const { value, noise } = estimate;
  if (noise === undefined) return format(value);
  // Padded, so that the values of a column are aligned.
  return `${format(value)} ${`±${Math.ceil(noise * 100)}%`.padStart(4)}`;
}
