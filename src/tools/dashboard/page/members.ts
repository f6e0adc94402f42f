/** The members: each row shows the present state of a member and its last minutes. */

import type { Control, DashboardState, Member, Span } from "../state.ts";
import { change } from "./connection.ts";
import { button, count, find, make, Rows, setText, size, timeOfDay } from "./dom.ts";
import type { Row } from "./dom.ts";

/** The word on a button, and what it asks the dashboard to do. */
type Action = readonly [word: string, action: string];

const ACTIONS: Readonly<Record<Control, readonly Action[]>> = {
  running: [
    ["Kill", "kill"],
    ["Pause", "pause"],
    ["Cut off", "cut-off"],
    ["Restart", "restart"],
  ],
  killed: [["Start", "start"]],
  paused: [
    ["Resume", "resume"],
    ["Kill", "kill"],
  ],
  "cut-off": [
    ["Reconnect", "reconnect"],
    ["Kill", "kill"],
  ],
  ended: [],
};

const STATE_NAMES: Readonly<Record<Member["state"], string>> = {
  leader: "leader",
  follower: "follower",
  "pre-candidate": "looks for votes",
  candidate: "candidate",
  silent: "no answer",
};

const CONTROL_NAMES: Readonly<Record<Control, string | undefined>> = {
  running: undefined,
  killed: "killed",
  paused: "paused",
  "cut-off": "cut off",
  ended: "ended",
};

/** Free disk space in bytes below which the page warns, so that an operator can act before the disk is full. */
const LOW_BYTES = 1e9;

export function isDiskAlmostFull({ disk }: Member): boolean {
  return disk !== undefined && disk.freeBytes < LOW_BYTES;
}

interface Shown {
  readonly member: Member;
  readonly spans: readonly Span[];
  /** Number of entries that are written in a second. */
  readonly writesPerSecond: number;
  readonly now: number;
  readonly timelineMs: number;
  readonly canPause: boolean;
}

const rows = new Rows<Shown>(find("#members > ul"), ({ member }) => member.id, createRow);

export function showMembers(state: DashboardState): void {
  const { canPause, load, members, now, spans, timelineMs } = state;
  const { writesPerSecond = 0 } = load.at(-1) ?? {};
  const common = { writesPerSecond, now, timelineMs, canPause };
  rows.show(members.map((member) => ({ member, spans: spans[member.id] ?? [], ...common })));
  const minutes = timelineMs / 60_000;
  marks.show(
    minutes > 1 ? [5, 4, 3, 2, 1].map((at) => `${at} min`) : ["60 s", "45 s", "30 s", "15 s"],
  );
}

/** The times below the timelines, before the "now" at the end. */
const marks = new Rows<string>(
  find("#axis"),
  (text) => text,
  (text) => ({ element: make("span", "", text) }),
);

function createRow({ member: { id } }: Shown): Row<Shown> {
  const [address, details, disk] = [make("small"), make("small"), make("small")];
  const [role, position, distance] = [make("span"), make("span"), make("span", "distance")];
  disk.title =
    "A member creates the files of its log in advance, and keeps a reserve for a full disk.";
  const log = make("div", "log", make("p", "", position, distance), disk);
  const [lane, actions, problem] = [make("div", "lane"), make("div", "actions"), make("p")];
  const element = make(
    "li",
    "",
    make("div", "name", make("strong", "", id), address),
    make("div", "role", make("span", "sign"), role, details),
    log,
    lane,
    actions,
    problem,
  );
  element.dataset["member"] = id;
  const spanRows = new Rows<ShownSpan>(lane, ({ span }) => String(span.from), createSpan);
  const buttons = new Rows<Action>(actions, ([, action]) => action, createButton(id));
  return {
    element,
    update({ member, spans, writesPerSecond, now, timelineMs, canPause }) {
      const { control, state, term } = member;
      element.className = `${state} ${control ?? ""}`;
      setText(address, member.address);
      setText(role, CONTROL_NAMES[control ?? "running"] ?? STATE_NAMES[state]);
      const kind = { voter: "", learner: "does not vote", outsider: "not a member" }[member.kind];
      const facts = [kind, term === 0 ? "" : `term ${term}`];
      setText(details, facts.filter((fact) => fact !== "").join(", "));
      setText(position, member.log === undefined ? "" : `entry ${count(member.log.last)}`);
      setText(distance, distanceOf(member, writesPerSecond));
      setText(disk, diskText(member.disk));
      disk.className = isDiskAlmostFull(member) ? "low" : "";
      log.title = logText(member.log);
      setText(problem, member.problem ?? "");
      const hadFocus = actions.contains(document.activeElement);
      const possible = control === undefined ? [] : ACTIONS[control];
      buttons.show(possible.filter(([, action]) => canPause || action !== "pause"));
      // The button that was pressed may be gone.
      if (hadFocus && !actions.contains(document.activeElement))
        actions.querySelector("button")?.focus();
      spanRows.show(spans.map((span) => ({ span, now, timelineMs })));
    },
  };
}

function createButton(id: string): (action: Action) => Row<Action> {
  return ([word, action]) => {
    const element = button(word, () => void change("member", { id, action }));
    element.setAttribute("aria-label", `${word} ${id}`);
    return { element };
  };
}

function distanceOf({ behind, log, state }: Member, writesPerSecond: number): string {
  if (log === undefined || state === "leader") return "";
  if (behind === undefined) return state === "silent" ? "when last seen" : "";
  // Under load, some entries are always in flight.
  return behind <= Math.max(10, writesPerSecond) ? "up to date" : `${count(behind)} behind`;
}

function diskText(disk: Member["disk"]): string {
  if (disk === undefined) return "";
  return `${size(disk.usedBytes)} used or reserved, ${size(disk.freeBytes)} free`;
}

function logText(log: Member["log"]): string {
  if (log === undefined) return "";
  const snapshot = log.snapshot === 0 ? "no snapshot" : `a snapshot up to ${log.snapshot}`;
  return `In the log: entries ${log.first} to ${log.last}, and ${snapshot}. Applied: ${log.applied}.`;
}

interface ShownSpan extends Pick<Shown, "now" | "timelineMs"> {
  readonly span: Span;
}

function createSpan({ span: { from, state, term } }: ShownSpan): Row<ShownSpan> {
  // If the text is too long, it moves to a second line, which is hidden.
  const label = `\u200Bterm\u00A0${term}`;
  const element = make("span", state, state === "leader" ? label : "");
  return {
    element,
    update({ span: { to }, now, timelineMs }) {
      const left = Math.max(0, 1 - (now - from) / timelineMs);
      const right = Math.max(0, 1 - (now - (to ?? now)) / timelineMs);
      element.style.left = `${left * 100}%`;
      element.style.width = `${(right - left) * 100}%`;
      const end = to === undefined ? "now" : timeOfDay(now - to);
      const what = `${STATE_NAMES[state]}${term === 0 ? "" : ` in term ${term}`}`;
      element.title = `${what}, ${timeOfDay(now - from)} to ${end}`;
    },
  };
}
