/** The modules and their tables, the rows of a table, and the panel that shows and edits a key. */

import { useState } from "preact/hooks";
import type { Answers, Cell, Index, ShownKey } from "../api.ts";
import { settings } from "./connection.tsx";
import { mayDiscard, useDraft } from "./drafts.ts";
import { count, duration } from "./format.ts";
import {
  Action,
  brief,
  capital,
  LinkedRow,
  linkTo,
  linkWith,
  List,
  Panel,
  plural,
  Problem,
  route,
  Search,
  Time,
  useAnswer,
  usePages,
  visible,
} from "./parts.tsx";
import { editable, Editor, Value } from "./value.tsx";

/** Interval at which the table names are refreshed. It is long because finding the names takes many reads. */
const NAMES_INTERVAL_MS = 30_000;

/** Maximum length of a value that the page edits. A larger one would exceed the limit that many servers have for a body. */
const MAX_EDITED = 200_000;

const NO_VALUES = 'No row has these values. A text that looks like a number needs quotes: "42".';

export function Tables() {
  const { table = "", search = "", order, key, index } = route().fields;
  const selection = index ? { prefix: table, index, equal: search } : { prefix: table + search };
  const list = usePages("rows", { ...selection, order });
  const { indexes = [] } = useAnswer("indexes", {}).answer ?? {};
  const orders = indexes.filter((each) => each.table === table && each.listsRows);
  const fields = orders.findLast(({ name }) => name === index)?.fields;
  const noMatch = index ? NO_VALUES : "No key begins with this prefix.";
  const [isAdding, setAdding] = useState(false);
  const none = table === "" ? "There are no keys." : "The table is empty.";
  return (
    <div class="tables">
      <Names selected={table} />
      <div>
        <div class="bar title">
          <h2>{table === "" ? "All keys" : brief(table.slice(0, -1).replaceAll("/", " / "))}</h2>
          <Search key={`${table} ${index}`} label={fields?.join(", ") ?? "Search by prefix"} />
          {settings.allowsChanges && (
            <button onClick={() => setAdding(isAdding || mayDiscard())}>New key</button>
          )}
        </div>
        {indexes.map((each) => each.table.startsWith(table) && <Remark index={each} />)}
        <section class="flush">
          {orders.length > 0 && <Orders indexes={orders} selected={index} />}
          <List
            list={list}
            class="rows"
            head={list.answer && <Head rows={list.answer} order={order} by={fields?.at(-1)} />}
            empty={search === "" ? none : noMatch}
          >
            {list.answer && <Body rows={list.answer} table={table} open={key} />}
          </List>
        </section>
      </div>
      {isAdding ? (
        <Panel title="New key" onClose={() => setAdding(false)}>
          <KeyForm name={table} onDone={() => setAdding(false)} />
        </Panel>
      ) : (
        key !== undefined && <KeyPanel key={key} name={key} />
      )}
    </div>
  );
}

function Names({ selected }: { selected: string }) {
  const { answer } = useAnswer("tables", {}, NAMES_INTERVAL_MS);
  const link = (text: string, table?: string) => (
    <a href={linkTo("tables", { table })} aria-current={(table ?? "") === selected || undefined}>
      {brief(text, 40) || "/"}
    </a>
  );
  // The names of the library begin with an underscore.
  const groups = (answer?.groups ?? []).toSorted(
    (a, b) => Number(a.name.startsWith("_")) - Number(b.name.startsWith("_")),
  );
  return (
    <nav class="names" aria-label="Tables">
      {link("All keys")}
      {groups.map(({ name, tables }) => (
        <div key={name}>
          {link(name, `${name}/`)}
          <div class="of-module">{tables.map((table) => link(table, `${name}/${table}/`))}</div>
        </div>
      ))}
      {answer?.isPartial === true && <small>There may be more tables. Search in all keys.</small>}
    </nav>
  );
}

/** Shows the progress of a build, with links to rows that the index refuses. */
function Remark({ index: { table, remark, obstacles } }: { index: Index }) {
  if (remark === undefined) return null;
  return (
    <p class="notice" role="status">
      {capital(visible(remark))}.
      {obstacles.map((row) => [
        " ",
        <a href={linkWith({ key: table + row })}>Open {brief(row)}</a>,
      ])}
    </p>
  );
}

function Orders({
  indexes,
  selected,
}: {
  indexes: readonly Index[];
  selected: string | undefined;
}) {
  return (
    <nav class="tabs" aria-label="Order of the rows">
      {[undefined, ...new Set(indexes.map(({ name }) => name))].map((index) => (
        <a
          href={linkWith({ index, search: undefined })}
          aria-current={index === selected || undefined}
        >
          {index ?? "By key"}
        </a>
      ))}
    </nav>
  );
}

/** `by` is the last field of the index that sorts the rows. */
function Head(props: { rows: Answers["rows"]; order: string | undefined; by: string | undefined }) {
  const { rows, order, by } = props;
  const { columns, moreColumns, items } = rows;
  const alignments = alignmentsOf(rows);
  const sorting = (name: string, alignment?: string) => (
    <th class={alignment} aria-sort={order === undefined ? "ascending" : "descending"}>
      <a
        href={linkWith({ order: order === undefined ? "descending" : undefined })}
        title="Reverse the order"
      >
        {brief(name, 32)} {order === undefined ? "↑" : "↓"}
      </a>
    </th>
  );
  return (
    <>
      {columns.some((name) => name === by) ? <th>Key</th> : sorting("Key")}
      {items.some(({ value }) => value !== undefined) && <th>Value</th>}
      {columns.map((name, at) =>
        name === by ? (
          sorting(name, alignments[at])
        ) : (
          <th class={alignments[at]}>{brief(name, 32)}</th>
        ),
      )}
      {moreColumns > 0 && <th class="zero">{plural(moreColumns, "more field")}</th>}
      {items.some(({ expiresInMs }) => expiresInMs !== undefined) && <th>Expires</th>}
    </>
  );
}

function Body(props: { rows: Answers["rows"]; table: string; open: string | undefined }) {
  const { columns, moreColumns, items } = props.rows;
  const hasValue = items.some(({ value }) => value !== undefined);
  const hasExpiry = items.some(({ expiresInMs }) => expiresInMs !== undefined);
  const alignments = alignmentsOf(props.rows);
  return items.map(({ key, value, cells, expiresInMs }) => (
    <LinkedRow key={key} isOpen={key === props.open}>
      <td class="first">
        <a href={linkWith({ key })}>
          {brief((key.startsWith(props.table) && key.slice(props.table.length)) || key, 48)}
        </a>
      </td>
      {hasValue && <td class={columns.length === 0 ? "wide" : undefined}>{textOf(value)}</td>}
      {cells.map((cell, at) => (
        <td class={alignments[at]}>{textOf(cell)}</td>
      ))}
      {moreColumns > 0 && <td />}
      {hasExpiry && (
        <td class="dim">{expiresInMs !== undefined && `in ${duration(expiresInMs)}`}</td>
      )}
    </LinkedRow>
  ));
}

function textOf(cell: Cell | null | undefined) {
  return cell && <code class={cell.type}>{visible(cell.text) || '""'}</code>;
}

/** Returns the class of each column. Those that only have numbers are aligned to the right. */
function alignmentsOf({ columns, items }: Answers["rows"]): readonly (string | undefined)[] {
  return columns.map((_, at) =>
    items.every(({ cells }) => (cells[at]?.type ?? "number") === "number") ? "amount" : undefined,
  );
}

function closeKey(): void {
  location.assign(linkWith({ key: undefined }));
}

function KeyPanel({ name }: { name: string }) {
  const { answer, problem } = useAnswer("key", { key: name });
  // The form keeps the version that the user has seen, so that saving never overwrites a newer one.
  const [edited, setEdited] = useState<ShownKey>();
  const found = answer?.found;
  const warning = "This bypasses the commands of a module, and cannot be undone.";
  return (
    <Panel title={name} onClose={closeKey}>
      <Problem text={problem} />
      {edited && <KeyForm name={name} found={edited} onDone={() => setEdited(undefined)} />}
      {!edited && answer && !found && (
        <p class="nothing">This key does not exist, or not any more.</p>
      )}
      {!edited && found && (
        <>
          <div class="bar actions-of">
            <span class="dim">
              Written by log entry {count(found.index)}.{" "}
              {found.expiresInMs !== undefined && [
                "Expires ",
                <Time at={Date.now() + found.expiresInMs} />,
              ]}
            </span>
            {settings.allowsChanges && found.json.length <= MAX_EDITED && (
              <button onClick={() => setEdited(found)}>Edit</button>
            )}
            <Action
              name="delete-key"
              fields={{ key: name, index: String(found.index) }}
              class="danger"
              confirm={[`Delete ${brief(name)}?`, warning]}
              onDone={closeKey}
            >
              Delete
            </Action>
          </div>
          <Value json={found.json} />
        </>
      )}
    </Panel>
  );
}

/** A form that edits the key `name`. Without `found`, the form creates a key, and `name` prefills the key field. */
function KeyForm({ name, found, onDone }: { name: string; found?: ShownKey; onDone: () => void }) {
  const [key, setKey] = useState(name);
  const [first] = useState(() => ({ key, json: found === undefined ? "" : editable(found.json) }));
  const [json, setJson] = useState(first.json);
  useDraft(key !== first.key || json !== first.json, ...(found === undefined ? [] : ["key"]));
  return (
    <>
      {found === undefined && (
        <label>
          Key
          <input
            autocomplete="off"
            spellcheck={false}
            value={key}
            onInput={({ currentTarget }) => setKey(currentTarget.value)}
          />
        </label>
      )}
      <Editor label="Value as JSON, with quotes around a text" text={json} onText={setJson} />
      <div class="bar more">
        <span>Saving bypasses schemas and the commands of a module.</span>
        {found && <button onClick={onDone}>Discard</button>}
        <Action
          name="save-key"
          fields={{ key, json, index: found && String(found.index) }}
          class="main"
          onDone={onDone}
        >
          Save
        </Action>
      </div>
    </>
  );
}
