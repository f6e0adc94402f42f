/** The lists below the graphs: unfinished transactions of two-phase commit, locks, and what has happened. */

import type { ComponentChildren } from "preact";
import type {
  DashboardState,
  LockHolder,
  LockList,
  LockState,
  TimelineEvent,
  TwoPhaseList,
} from "../state.ts";
import { duration, timeOfDay } from "./format.ts";

/** Only the key-value store has transactions and locks. */
export function Details({ stateMachine, twoPhase, locks, events }: DashboardState) {
  const isStore = stateMachine?.isStore === true;
  return (
    <div id="details">
      {isStore && twoPhase !== undefined && <TwoPhase {...twoPhase} />}
      {isStore && <Locks list={locks} />}
      <Section id="events" title="Events">
        <ol role="list">
          {events.map((event) => (
            <Event key={`${event.time} ${event.text}`} {...event} />
          ))}
        </ol>
        {events.length === 0 && <p class="empty">Nothing has happened so far.</p>}
      </Section>
    </div>
  );
}

function Section(props: { id: string; title: string; children: ComponentChildren }) {
  return (
    <section id={props.id} aria-labelledby={`${props.id}-title`}>
      <h2 id={`${props.id}-title`}>{props.title}</h2>
      {props.children}
    </section>
  );
}

/** The transactions that wait for a participant. The section is left out if there are none. */
function TwoPhase({ transactions, isPartial }: TwoPhaseList) {
  if (transactions.length === 0) return null;
  return (
    <Section id="two-phase" title="Unfinished transactions">
      <ul role="list">
        {transactions.map(({ id, name, ageMs, pending }) => (
          <li key={id}>
            <strong>{name}</strong>
            <span>{`decided ${duration(ageMs)} ago, waits for ${pending.join(", ")}`}</span>
            <small>{id}</small>
          </li>
        ))}
      </ul>
      <p class="empty">{isPartial && "There are more. List them with quorate two-phase."}</p>
    </Section>
  );
}

function Locks({ list }: { list: LockList | undefined }) {
  const empty =
    list?.locks.length === 0 && "No lock is held. Programs take one with client.lock(name).";
  const text = list?.isPartial === true ? "There are more. List them with quorate locks." : empty;
  return (
    <Section id="locks" title="Locks">
      <ul role="list">
        {list?.locks.map((lock) => (
          <Lock key={lock.name} {...lock} />
        ))}
      </ul>
      <p class="empty">{list === undefined ? "Not read yet." : text}</p>
    </Section>
  );
}

/** A lock with its holders and the processes that wait. */
function Lock({ name, holders, isShared, waiters, waiting }: LockState) {
  const more = waiting > waiters.length ? `, and ${waiting - waiters.length} more` : "";
  return (
    <li>
      <strong>{name}</strong>
      <span>{`${isShared ? "shared by" : "held by"} ${textOf(holders)}`}</span>
      <small>{waiting > 0 && `${waiting} waiting: ${textOf(waiters)}${more}`}</small>
    </li>
  );
}

function textOf(all: readonly LockHolder[]): string {
  return all.map(({ durationMs, process }) => `${process} for ${duration(durationMs)}`).join(", ");
}

function Event({ time, text, type }: TimelineEvent) {
  return (
    <li class={type}>
      <span class="sign" />
      <time>{timeOfDay(time)}</time>
      <span>{text}</span>
    </li>
  );
}
