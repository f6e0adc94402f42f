/** The requests of the page, and the two lines that report on them: the state of the connection, and the outcome of the last change. */

import { render } from "preact";
import type { Answers, Change, Outcome, PageSettings } from "../api.ts";

export type Fields = Readonly<Record<string, string | undefined>>;

export const settings = JSON.parse(
  decodeURIComponent(document.body.dataset["settings"] ?? ""),
) as PageSettings;

const TIMEOUT_MS = 20_000;

/** Time for which the page shows that a change has succeeded. A problem stays until the user closes it. */
const SUCCESS_MS = 6000;

const changes = new EventTarget();
let messageTimer = 0;

/** Returns a part of `index.html`. */
export function partOf(selector: string): HTMLElement {
  return document.querySelector(selector) as HTMLElement;
}

/** Returns the answer to a question, or throws an error with the reason why there is none. */
export async function ask<Name extends keyof Answers>(
  name: Name,
  fields: Fields,
  signal: AbortSignal,
  timeoutMs = TIMEOUT_MS,
): Promise<Answers[Name]> {
  const options = { signal: AbortSignal.any([signal, AbortSignal.timeout(timeoutMs)]) };
  const answer = await send(queryOf({ ask: name, ...fields }), options, "");
  return answer as Answers[Name];
}

/** Sends a change, and shows its outcome. Returns whether it has succeeded. */
export async function change(name: Change, fields: Fields): Promise<boolean> {
  try {
    const options = { method: "POST", body: JSON.stringify(fields) };
    const doubt = " The change may have been applied.";
    showMessage("good", ((await send(`do=${name}`, options, doubt)) as Outcome).text);
    return true;
  } catch (error) {
    showMessage("bad", textOf(error));
    return false;
  } finally {
    changes.dispatchEvent(new Event("change"));
  }
}

/**
 * Calls `read` now and after each change. `read` returns the pause in milliseconds until its next call. Nothing is read while the page is
 * hidden. Returns a function that stops the calls.
 */
export function repeat(read: (signal: AbortSignal) => Promise<number>): () => void {
  let current = new AbortController();
  let timer = 0;
  const cancel = (): void => {
    current.abort();
    clearTimeout(timer);
  };
  const run = (): void => {
    cancel();
    if (document.hidden) return;
    const { signal } = (current = new AbortController());
    void read(signal).then((pauseMs) => signal.aborted || (timer = setTimeout(run, pauseMs)));
  };
  changes.addEventListener("change", run);
  document.addEventListener("visibilitychange", run);
  run();
  return () => {
    cancel();
    changes.removeEventListener("change", run);
    document.removeEventListener("visibilitychange", run);
  };
}

export function queryOf(fields: Fields): string {
  const given = Object.entries(fields).filter(([, value]) => value !== undefined);
  return new URLSearchParams(given as string[][]).toString();
}

export function textOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

/**
 * Sends a request and returns its JSON. If no answer arrives, appends `doubt` to the error, because the server may have got the request.
 */
async function send(query: string, options: RequestInit, doubt: string): Promise<unknown> {
  const response = await fetch(`?${query}`, { ...options, redirect: "manual" }).catch(() => {});
  const answer: unknown = await response?.json().catch(() => {});
  if (options.signal?.reason?.name === "AbortError") throw options.signal.reason;
  const { text, isClusterDown } = (answer ?? {}) as Partial<Outcome>;
  const isData = response?.ok === true && options.method !== "POST" && answer !== undefined;
  if (response !== undefined && (isData || typeof text === "string")) {
    if (isClusterDown === true) showConnection("lost", "No answer from the cluster");
    else showConnection("live", settings.allowsChanges ? "Live" : "Live, read-only");
    if (response.ok) return answer;
    throw new Error(text);
  }
  // The answer is from a proxy or from the login of the service. A redirect has the status 0.
  const status = response?.status;
  if (status === 413 || status === 414 || status === 431)
    throw new Error("What you have typed is too long for the server of this page.");
  if (status === 0 || status === 401 || status === 403) {
    showConnection("lost", "Access is refused. Log in again.");
    throw new Error(
      "Reload the page to log in again. If quorate was restarted, open the link that it has printed.",
    );
  }
  showConnection("lost", "Not connected, trying again.");
  const problem = `The dashboard does not answer${status ? ` (status ${status})` : ""}`;
  throw new Error(`${problem}. The program that serves this page may have ended.${doubt}`);
}

function showConnection(type: "live" | "lost", text: string): void {
  document.body.className = type;
  render(text, partOf("#connection"));
}

function showMessage(type: "good" | "bad", text: string): void {
  const hide = (): void => showMessage(type, "");
  clearTimeout(messageTimer);
  if (type === "good" && text !== "") messageTimer = setTimeout(hide, SUCCESS_MS);
  render(
    <div id="message" class={type} role="alert" hidden={text === ""}>
      <span class="sign" />
      <p>{text}</p>
      <button onClick={hide}>OK</button>
    </div>,
    partOf("#outcome"),
  );
}

render("Connecting", partOf("#connection"));
showMessage("good", "");
