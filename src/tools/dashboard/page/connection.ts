/** The connection to the dashboard: the state arrives as events, and everything else is a request. */

import type { DashboardState } from "../state.ts";

/** Time without an event after which the connection is opened again. An event arrives every half a second. */
const SILENT_AFTER_MS = 3000;

const RETRY_MS = 1000;

/**
 * Calls `onState` with each new state, and `onLost` when the connection is lost. It is opened again by itself. While the page is hidden,
 * there is no connection, because browsers open only six to one server.
 */
export function follow(onState: (state: DashboardState) => void, onLost: () => void): void {
  let state: DashboardState | undefined;
  let source: EventSource | undefined;
  let timer = 0;
  const close = (): void => {
    source?.close();
    state = undefined;
    clearTimeout(timer);
  };
  const openAfter = (delayMs: number): void => {
    clearTimeout(timer);
    timer = setTimeout(() => {
      onLost();
      open();
    }, delayMs);
  };
  function open(): void {
    close();
    source = new EventSource("events");
    source.addEventListener("message", ({ data }: MessageEvent<string>) => {
      state = merged(state, JSON.parse(data) as DashboardEvent);
      openAfter(SILENT_AFTER_MS);
      onState(state);
    });
    source.addEventListener("error", () => {
      close();
      onLost();
      openAfter(RETRY_MS);
    });
    openAfter(SILENT_AFTER_MS);
  }
  document.addEventListener("visibilitychange", () => (document.hidden ? close() : open()));
  if (!document.hidden) open();
}

type DashboardEvent = Partial<DashboardState> & Pick<DashboardState, "now">;

/** Adds the changed fields of an event to the state before it. The first event has all fields. */
function merged(before: DashboardState | undefined, event: DashboardEvent): DashboardState {
  if (before === undefined) return event as DashboardState;
  const newest = event.load ?? [];
  const begin = event.now - before.timelineMs;
  const load = [...before.load, ...newest].filter(({ at }) => at >= begin);
  return { ...before, ...event, load };
}

/** Returns the answer to a GET request, or throws an error with the reason why there is none. */
export async function get<Answer>(path: string, query: Record<string, string>): Promise<Answer> {
  return (await ask(`${path}?${new URLSearchParams(query).toString()}`)) as Answer;
}

/** Sends a change. Returns the reason why it was refused, or `undefined`. */
export async function post(path: string, body: unknown): Promise<string | undefined> {
  try {
    const answer = await ask(path, { method: "POST", body: JSON.stringify(body) });
    return (answer as { readonly problem?: string }).problem;
  } catch (error) {
    return error instanceof Error ? error.message : String(error);
  }
}

async function ask(path: string, options?: RequestInit): Promise<unknown> {
  const response = await fetch(path, options).catch(() => {
    throw new Error("the dashboard does not answer");
  });
  const answer: unknown = await response.json();
  if (response.ok) return answer;
  throw new Error((answer as { readonly problem: string }).problem);
}
