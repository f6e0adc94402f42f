/** The calls of commands and queries, and the sizes of tables, indexes and queues. */

import { useState } from "preact/hooks";
import { count, list, milliseconds, size } from "./format.ts";
import { brief, Problem, useAnswer } from "./parts.tsx";

/** A name, or a number with its text. */
type Cell = string | readonly [number, string];

export function Usage() {
  const [calls, sizes] = [useAnswer("calls", {}, 5000), useAnswer("sizes", {}, 30_000)];
  const { unreachable = [] } = calls.answer ?? {};
  const missing =
    unreachable.length === 0
      ? undefined
      : `The calls on ${list(unreachable)} are missing: no answer.`;
  return (
    <>
      <Sortable
        title="Commands and queries"
        hint="Run by all members, since each has started."
        problem={calls.problem ?? missing}
        head={["Name", "Kind", "Calls", "Errors", "Conflicts", "Mean time", "Total time"]}
        rows={calls.answer?.calls.map(({ module, name, kind, ms, ...each }) => {
          const mean = ms / (each.calls || 1);
          const counts = [each.calls, each.errors, each.conflicts].map((n): Cell => [n, count(n)]);
          const meanCell: Cell = [mean, `${mean.toFixed(2)} ms`];
          return [`${module}.${name}`, kind, ...counts, meanCell, [ms, milliseconds(ms)]];
        })}
      />
      <Sortable
        title="Tables, indexes and queues"
        hint="Keys and values. ~ marks an estimate."
        problem={sizes.problem}
        head={["Name", "Kind", "Rows", "Size"]}
        rows={sizes.answer?.map(({ name, kind, rows, bytes, isEstimate }) => {
          const mark = isEstimate ? "~" : "";
          return [name, kind, [rows, mark + count(rows)], [bytes, mark + size(bytes)]];
        })}
      />
    </>
  );
}

/** A table that is sorted by its last column, until the user chooses another one. */
function Sortable(props: {
  title: string;
  hint: string;
  problem: string | undefined;
  head: readonly string[];
  rows: readonly (readonly Cell[])[] | undefined;
}) {
  const { head, rows = [] } = props;
  const [[by, isFalling], setOrder] = useState<[number, boolean]>([head.length - 1, true]);
  const isAmount = (at: number): boolean => typeof rows[0]?.[at] === "object";
  const sorted = rows.toSorted((a, b) => (isFalling ? -1 : 1) * compare(a[by], b[by]));
  const [order, arrow] = isFalling
    ? (["descending", " ↓"] as const)
    : (["ascending", " ↑"] as const);
  const headings = head.map((name, at) => (
    <th class={isAmount(at) ? "amount" : ""} aria-sort={at === by ? order : undefined}>
      <button onClick={() => setOrder([at, at === by ? !isFalling : isAmount(at)])}>
        {at === by ? name + arrow : name}
      </button>
    </th>
  ));
  return (
    <>
      <div class="bar title">
        <h2>
          {props.title} <small>{props.hint}</small>
        </h2>
      </div>
      <Problem text={props.problem} />
      <section class="flush">
        <div class="scroll">
          <table class="sortable" aria-label={props.title} hidden={rows.length === 0}>
            <thead>
              <tr>{headings}</tr>
            </thead>
            <tbody>
              {sorted.map((row) => (
                <tr>{row.map(cellOf)}</tr>
              ))}
            </tbody>
          </table>
        </div>
        {rows.length === 0 && <p class="nothing">{props.rows ? "There are none." : "Loading…"}</p>}
      </section>
    </>
  );
}

function compare(a: Cell = "", b: Cell = ""): number {
  return typeof a === "string" ? a.localeCompare(String(b)) : a[0] - Number(b[0]);
}

function cellOf(cell: Cell) {
  if (typeof cell === "string") return <td>{brief(cell)}</td>;
  return <td class={cell[0] === 0 ? "amount zero" : "amount"}>{cell[1]}</td>;
}
