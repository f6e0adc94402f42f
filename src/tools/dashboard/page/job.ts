/** The dialog that shows a job, and retries or cancels it if that is allowed. */

import type { JobAction, ShownJob } from "../state.ts";
import { get, post } from "./connection.ts";
import { find, findAs, make, Rows, setText } from "./dom.ts";

/** Interval at which the job is read. */
const INTERVAL_MS = 1000;

const dialog = findAs(HTMLDialogElement, "#job");
const problem = find("#job .problem");
const hint = find("#job .hint");
const buttons = { retry: find("#retry-job"), cancel: find("#cancel-job") };

const rows = new Rows<ShownJob["fields"][number]>(
  find("#job dl"),
  ([name]) => name,
  ([name]) => {
    const place = make("dd");
    const element = make("div", "", make("dt", "", name), place);
    return { element, update: ([, text]) => setText(place, text) };
  },
);

let shown = { queue: "", id: "" };
let allowsChanges = false;
/** Number of the last request. Answers to earlier ones are ignored. */
let lastRequest = 0;
let timer = 0;

export function showJob(queue: string, id: string, mayChange: boolean): void {
  shown = { queue, id };
  allowsChanges = mayChange;
  setText(find("#job-title"), `${queue}: ${id}`);
  setText(problem, "");
  show(undefined, "");
  dialog.showModal();
  void refresh();
}

async function refresh(): Promise<void> {
  clearTimeout(timer);
  if (!dialog.open) return;
  const request = (lastRequest += 1);
  const found = await get<ShownJob | null>("job", shown).catch(String);
  if (request !== lastRequest) return;
  if (typeof found === "string") setText(hint, `Cannot read the job now: ${found}`);
  else show(found ?? undefined, found === null ? "The queue does not have this job any more." : "");
  timer = setTimeout(() => void refresh(), INTERVAL_MS);
}

function show(job: ShownJob | undefined, text: string): void {
  const { fields = [], actions = [] } = job ?? {};
  rows.show(fields);
  buttons.retry.hidden = !allowsChanges || !actions.includes("retry");
  buttons.cancel.hidden = !allowsChanges || !actions.includes("cancel");
  const advice = "To retry or cancel jobs here, start quorate dashboard with --allow-changes.";
  setText(hint, actions.length > 0 && !allowsChanges ? advice : text);
}

async function act(action: JobAction): Promise<void> {
  setText(problem, (await post("job", { ...shown, action })) ?? "");
  await refresh();
}

buttons.retry.addEventListener("click", () => void act("retry"));
buttons.cancel.addEventListener("click", () => void act("cancel"));
find("#close-job").addEventListener("click", () => dialog.close());
