/** The parts that all lists share: the route, answers that stay current, pages, the search field, buttons for changes, and the side panel. */

import type { ComponentChildren } from "preact";
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { PAGE_SIZE, type Answers, type Change, type Page, type View } from "../api.ts";
import { ask, change, queryOf, repeat, settings, textOf, type Fields } from "./connection.tsx";
import { mayDiscard, type Route } from "./drafts.ts";
import { count, duration } from "./format.ts";
import { restAfter } from "../../../raft/util/rest.ts";

/** Interval at which a list is read. */
const INTERVAL_MS = 2000;

/** The page rests after its reads, so that it does not keep the cluster busy. */
const REST = { factor: 10, maxMs: 60_000 };

/** Maximum number of requests that a search sends automatically while it has found nothing. */
const MAX_SEARCHES = 10;

/** Time to wait for further input. */
const TYPING_MS = 250;

export function route(fragment: string = location.hash): Route {
  const [, name, query] = /^#(\w*)\??(.*)/.exec(fragment) ?? [];
  const [first = "cluster"] = settings.views;
  const view = settings.views.find((each) => each === name) ?? first;
  return { view, fields: Object.fromEntries(new URLSearchParams(query)) };
}

export function linkTo(view: View, fields: Fields): string {
  return `#${view}?${queryOf(fields)}`.replace(/\?$/, "");
}

/** Returns a link to the current view, with the fields in `others` replaced. */
export function linkWith(others: Fields): string {
  const { view, fields } = route();
  return linkTo(view, { ...fields, ...others });
}

interface Loaded<Answer> {
  readonly answer?: Answer | undefined;
  readonly problem?: string | undefined;
  /** Whether `answer` is for an earlier query, because the fields have changed since. */
  readonly isStale: boolean;
}

/** Asks a question again and again. The last answer stays while there is no newer one. */
export function useAnswer<Name extends keyof Answers>(
  name: Name,
  fields: Fields,
  intervalMs = INTERVAL_MS,
): Loaded<Answers[Name]> {
  const query = queryOf(fields);
  const [last, setLast] = useState<{ answer?: Answers[Name]; query?: string; problem?: string }>(
    {},
  );
  useEffect(() => {
    let lastMs = 0;
    return repeat(async (signal) => {
      const startedAt = performance.now();
      try {
        const answer = await askUntilFound(name, fields, signal);
        if (!signal.aborted) setLast({ answer, query });
      } catch (error) {
        if (!signal.aborted) setLast((before) => ({ ...before, problem: textOf(error) }));
        return INTERVAL_MS;
      }
      // A single slow read has probably waited for an election.
      const workMs = Math.min(lastMs, (lastMs = performance.now() - startedAt));
      return Math.max(intervalMs, restAfter(workMs, REST));
    });
  }, [query]);
  return { ...last, isStale: last.query !== query };
}

async function askUntilFound<Name extends keyof Answers>(
  name: Name,
  fields: Fields,
  signal: AbortSignal,
): Promise<Answers[Name]> {
  let answer = await ask(name, fields, signal);
  for (let searches = 1; searches < MAX_SEARCHES; searches += 1) {
    const { items, next } = answer as Partial<Page<unknown>>;
    if (items?.length !== 0 || next === undefined) break;
    answer = await ask(name, { ...fields, after: next }, signal);
  }
  return answer;
}

type ListName = "queues" | "jobs" | "schedules" | "rows";

interface Paged<Answer> extends Loaded<Answer> {
  /** The `after` cursors of the pages from the second page to the current page. */
  readonly trail: readonly string[];
  readonly turn: (trail: readonly string[]) => void;
}

/** Reads a page of a list. Goes back to the first page when `fields` changes. */
export function usePages<Name extends ListName>(name: Name, fields: Fields): Paged<Answers[Name]> {
  const query = queryOf(fields);
  const [place, setPlace] = useState({ query, trail: [] as readonly string[] });
  if (place.query !== query) setPlace({ query, trail: [] });
  const trail = place.query === query ? place.trail : [];
  const loaded = useAnswer(name, { ...fields, after: trail.at(-1) });
  return { ...loaded, trail, turn: (next) => setPlace({ query, trail: next }) };
}

/** A table with its buttons for pages. `empty` is the text for a list without items. */
export function List(props: {
  list: Paged<Page<unknown>>;
  head: ComponentChildren;
  empty: ComponentChildren;
  class: string;
  children: ComponentChildren;
}) {
  const { answer, problem, isStale, trail, turn } = props.list;
  const { items = [], next } = answer ?? {};
  const top = useRef<HTMLDivElement>(null);
  const pageButton = (text: string, to: readonly string[] | undefined) => (
    <button
      disabled={to === undefined}
      onClick={() => {
        if (to === undefined || (isStale && to.length > trail.length)) return;
        turn(to);
        if ((top.current?.getBoundingClientRect().top ?? 0) < 0) scrollTo(0, 0);
      }}
    >
      {text}
    </button>
  );
  const isCut = next !== undefined && items.length < PAGE_SIZE;
  const none = trail.length > 0 ? "There is nothing more." : props.empty;
  return (
    <div ref={top} aria-busy={isStale}>
      <Problem text={problem} />
      <div class={isStale || problem !== undefined ? "scroll stale" : "scroll"}>
        <table class={props.class} hidden={items.length === 0}>
          <thead>
            <tr>{props.head}</tr>
          </thead>
          <tbody>{props.children}</tbody>
        </table>
        {items.length === 0 && !isCut && (answer ?? problem === undefined) && (
          <p class="nothing">{answer === undefined ? "Loading…" : none}</p>
        )}
      </div>
      {(trail.length > 0 || next !== undefined) && (
        <nav class="bar pages" aria-label="Pages">
          <span>
            Page {count(trail.length + 1)}
            {isCut && ". There may be more: Next continues the search."}
          </span>
          {trail.length > 1 && pageButton("First", [])}
          {pageButton("Previous", trail.length === 0 ? undefined : trail.slice(0, -1))}
          {pageButton("Next", next === undefined ? undefined : [...trail, next])}
        </nav>
      )}
    </div>
  );
}

/** A row that follows its first link wherever it is clicked, unless the user selects text. */
export function LinkedRow(props: { isOpen?: boolean; children: ComponentChildren }) {
  return (
    <tr
      class={props.isOpen === true ? "linked open" : "linked"}
      onClick={({ currentTarget, target }) => {
        if ((target as Element).closest("a") !== null || String(getSelection()) !== "") return;
        currentTarget.querySelector("a")?.focus({ preventScroll: true });
        currentTarget.querySelector("a")?.click();
      }}
    >
      {props.children}
    </tr>
  );
}

export function Problem({ text }: { text: string | undefined }) {
  return text === undefined ? null : (
    <p class="notice bad" role="alert">
      {text}
    </p>
  );
}

/** A search box that is bound to a field of the route. */
export function Search(props: { label: string; field?: string }) {
  const { label, field = "search" } = props;
  const search = route().fields[field] ?? "";
  const [typed, setTyped] = useState(search);
  useLayoutEffect(() => setTyped(search), [search]);
  useEffect(() => {
    if (typed === search) return undefined;
    const apply = (): void => location.replace(linkWith({ [field]: typed || undefined }));
    const timer = setTimeout(apply, TYPING_MS);
    return () => clearTimeout(timer);
  }, [typed]);
  return (
    <input
      type="search"
      placeholder={label}
      aria-label={label}
      autocomplete="off"
      spellcheck={false}
      value={typed}
      onInput={({ currentTarget }) => setTyped(currentTarget.value)}
    />
  );
}

/** A button that sends a change. With `confirm`, it asks first. A read-only page leaves it out. */
export function Action(props: {
  name: Change;
  fields: Fields;
  class?: "main" | "danger";
  confirm?: readonly [question: string, consequence: string];
  onDone?: () => void;
  children: string;
}) {
  const [phase, setPhase] = useState<"idle" | "asking" | "busy">("idle");
  const dialog = useRef<HTMLDialogElement>(null);
  useLayoutEffect(() => dialog.current?.showModal(), [phase]);
  // The change applies to what the user saw at the click, even if newer answers arrive while the question is open.
  const seen = useRef(props.fields);
  if (!settings.allowsChanges) return null;
  const run = async (): Promise<void> => {
    setPhase("busy");
    if (await change(props.name, seen.current)) props.onDone?.();
    setPhase("idle");
  };
  const start = (): void => {
    if (phase !== "idle") return;
    seen.current = props.fields;
    if (props.confirm === undefined) void run();
    else setPhase("asking");
  };
  const onClose = (): void =>
    dialog.current?.returnValue === "yes" ? void run() : setPhase("idle");
  return (
    <>
      <button class={props.class} aria-disabled={phase === "busy"} onClick={start}>
        {props.children}
      </button>
      {phase === "asking" && (
        <dialog ref={dialog} aria-labelledby="question" onClose={onClose}>
          <h2 id="question">{props.confirm?.[0]}</h2>
          <p>{props.confirm?.[1]}</p>
          <form method="dialog" class="bar">
            <span />
            <button autofocus>Back</button>
            <button class={props.class === "danger" ? "main danger" : "main"} value="yes">
              {props.children}
            </button>
          </form>
        </dialog>
      )}
    </>
  );
}

/** A panel at the side, which leaves the list usable. */
export function Panel(props: { title: string; onClose: () => void; children: ComponentChildren }) {
  const panel = useRef<HTMLElement>(null);
  const close = (): void => {
    if (mayDiscard()) props.onClose();
  };
  useLayoutEffect(() => {
    const opener = document.activeElement as HTMLElement | null;
    const onKey = ({ key, target }: KeyboardEvent): void => {
      // Escape must not discard what the user has typed.
      if (key === "Escape" && (target as Element).closest("dialog, textarea, input") === null)
        close();
    };
    panel.current?.focus();
    addEventListener("keydown", onKey);
    return () => {
      removeEventListener("keydown", onKey);
      if (panel.current?.contains(document.activeElement)) opener?.focus({ preventScroll: true });
    };
  }, []);
  return (
    <aside ref={panel} class="panel" tabIndex={-1} aria-labelledby="panel-title">
      <div class="bar top">
        <h2 id="panel-title">{visible(props.title)}</h2>
        <button onClick={close}>Close</button>
      </div>
      {props.children}
    </aside>
  );
}

/** Shows a time relative to now. With `isExact`, also shows the date in the browser's time zone. */
export function Time({ at, isExact = false }: { at: number | undefined; isExact?: boolean }) {
  const date = new Date(at ?? NaN);
  if (Number.isNaN(date.getTime())) return <span class="dim">–</span>;
  const aheadMs = date.getTime() - Date.now();
  const length = duration(Math.abs(aheadMs));
  const distance =
    Math.abs(aheadMs) < 1000 ? "just now" : aheadMs > 0 ? `in ${length}` : `${length} ago`;
  const exact = date.toLocaleString("en-GB", { dateStyle: "medium", timeStyle: "medium" });
  return (
    <time dateTime={date.toJSON()} title={`${exact}\n${date.toJSON()}`}>
      {isExact ? [exact, " ", <small>{distance}</small>] : distance}
    </time>
  );
}

/** Escapes characters that are invisible or would reverse the surrounding text. Characters in `kept` stay unchanged. */
export function visible(text: string, kept = ""): string {
  return text.replaceAll(/[\p{Cc}\p{Bidi_Control}\p{Zl}\p{Zp}\u200B\uFEFF]/gu, (found) => {
    if (kept.includes(found)) return found;
    const code = found.charCodeAt(0).toString(16).padStart(4, "0");
    return found < " " ? JSON.stringify(found).slice(1, -1) : `\\u${code}`;
  });
}

/** Shortens a name to `max` characters. Removes the middle, because names often differ only at the end. */
export function brief(name: string, max = 64): string {
  const letters = Array.from(visible(name));
  if (letters.length <= max) return letters.join("");
  return `${letters.slice(0, max / 2).join("")}…${letters.slice(1 - max / 2).join("")}`;
}

export function capital(word: string): string {
  return word.charAt(0).toUpperCase() + word.slice(1);
}

export function plural(number: number, noun: string): string {
  return `${count(number)} ${noun}${number === 1 ? "" : "s"}`;
}
