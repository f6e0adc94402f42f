/** The members: each row shows the present state of a member and its last minutes. */

import { useLayoutEffect, useRef } from "preact/hooks";
import type { Control, DashboardState, Member, Span } from "../state.ts";
import { change } from "./connection.tsx";
import { count, size, timeOfDay } from "./format.ts";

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
  unreachable: "no answer",
};

const CONTROL_NAMES: Readonly<Record<Control, string | undefined>> = {
  running: undefined,
  killed: "killed",
  paused: "paused",
  "cut-off": "cut off",
  ended: "ended",
};

const KIND_NAMES = { voter: "", learner: "does not vote", outsider: "not a member" };

const LEGEND = { leader: "leads", "": "follows", candidate: "election", unreachable: "no answer" };

const DISK_HINT =
  "A member creates the files of its log in advance, and keeps a reserve for a full disk.";

/** Free disk space in bytes below which the page warns, so that an operator can act before the disk is full. */
const LOW_BYTES = 1e9;

export function isDiskAlmostFull({ disk }: Member): boolean {
  return disk !== undefined && disk.freeBytes < LOW_BYTES;
}

export function Members(props: { state: DashboardState; onPeriod: (minutes: number) => void }) {
  const { state, onPeriod } = props;
  const minutes = state.timelineMs / 60_000;
  // The times below the timelines.
  const marks =
    minutes > 1 ? [5, 4, 3, 2, 1].map((at) => `${at} min`) : ["60 s", "45 s", "30 s", "15 s"];
  return (
    <section aria-labelledby="members-title">
      <div class="bar">
        <h2 id="members-title">Members</h2>
        <select
          id="period"
          aria-label="Period of the timeline"
          value={minutes}
          onChange={({ currentTarget }) => onPeriod(Number(currentTarget.value))}
        >
          <option value="1">last minute</option>
          <option value="5">last 5 minutes</option>
        </select>
      </div>
      <div id="members">
        <ul role="list">
          {state.members.map((member) => (
            <Row key={member.id} member={member} state={state} />
          ))}
        </ul>
        <p id="legend" aria-hidden="true">
          {Object.entries(LEGEND).map(([name, text]) => (
            <span>
              <i class={name} />
              {text}
            </span>
          ))}
        </p>
        <div id="axis" aria-hidden="true">
          {[...marks, "now"].map((text) => (
            <span>{text}</span>
          ))}
        </div>
      </div>
    </section>
  );
}

function Row({ member, state }: { member: Member; state: DashboardState }) {
  const { id, control, disk, log, term } = member;
  const facts = [KIND_NAMES[member.kind], term === 0 ? "" : `term ${term}`];
  return (
    <li class={`${member.state} ${control ?? ""}`} data-member={id}>
      <div class="name">
        <strong>{id}</strong>
        <small>{member.address}</small>
      </div>
      <div class="role">
        <span class="sign" />
        <span>{CONTROL_NAMES[control ?? "running"] ?? STATE_NAMES[member.state]}</span>
        <small>{facts.filter((fact) => fact !== "").join(", ")}</small>
      </div>
      <div class="log" title={logText(log)}>
        <p>
          <span>{log !== undefined && `entry ${count(log.last)}`}</span>
          <span class="distance">
            {distanceOf(member, state.load.at(-1)?.writesPerSecond ?? 0)}
          </span>
        </p>
        <small class={isDiskAlmostFull(member) ? "low" : ""} title={DISK_HINT}>
          {diskText(disk)}
        </small>
      </div>
      <div class="lane">
        {state.spans[id]?.map((span) => (
          <Period key={span.from} span={span} state={state} />
        ))}
      </div>
      <Buttons member={member} canPause={state.canPause} />
      <p>{member.problem}</p>
    </li>
  );
}

function Buttons({ member: { id, control }, canPause }: { member: Member; canPause: boolean }) {
  const all = useRef<HTMLDivElement>(null);
  const hasFocus = (): boolean => all.current?.contains(document.activeElement) === true;
  const hadFocus = hasFocus();
  // The button that was pressed may be gone.
  useLayoutEffect(() => {
    if (hadFocus && !hasFocus()) all.current?.querySelector("button")?.focus();
  });
  const possible = ACTIONS[control ?? "ended"].filter(
    ([, action]) => canPause || action !== "pause",
  );
  return (
    <div ref={all} class="actions">
      {possible.map(([word, action]) => (
        <button
          key={action}
          aria-label={`${word} ${id}`}
          onClick={() => void change("member", { id, action })}
        >
          {word}
        </button>
      ))}
    </div>
  );
}

function distanceOf({ behind, log, state }: Member, writesPerSecond: number): string {
  if (log === undefined || state === "leader") return "";
  if (behind === undefined) return state === "unreachable" ? "when last seen" : "";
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

function Period(props: { span: Span; state: DashboardState }) {
  const [{ from, to, state, term }, { now, time, timelineMs }] = [props.span, props.state];
  const left = Math.max(0, 1 - (now - from) / timelineMs);
  const right = Math.max(0, 1 - (now - (to ?? now)) / timelineMs);
  const style = { left: `${left * 100}%`, width: `${(right - left) * 100}%` };
  const end = to === undefined ? "now" : timeOfDay(time - now + to);
  const what = `${STATE_NAMES[state]}${term === 0 ? "" : ` in term ${term}`}`;
  // If the text is too long, it moves to a second line, which is hidden.
  return (
    <span class={state} style={style} title={`${what}, ${timeOfDay(time - now + from)} to ${end}`}>
      {state === "leader" && `\u200Bterm\u00A0${term}`}
    </span>
  );
}
