/** The state of the page: a schedule, a bug and a time. Everything that the page shows follows from it. */

import type { Schedule } from "../../simulator/schedule/schedule.ts";
import type { Bug } from "../bugs.ts";
import { timesOf, type Lesson } from "../lessons.ts";
import { Picture } from "../picture.ts";
import {
  AHEAD_MS,
  calmSchedule,
  MAX_DURATION_MS,
  previewOf,
  refusalOf,
  withClick,
  type Click,
} from "../schedules.ts";
import { Trace, type Engine } from "./engine.ts";

/** A node reacts to an event within this time. The player stops so much later, and so shows the reaction, too. */
const REACTION_US = 100;
/** On the way to a goal, the player covers the remaining time in this real time, unless its usual speed is higher. */
const APPROACH_MS = 1500;

/** A calm cluster has a leader by this time. */
export const SETTLED_MS = 600;

export interface Scene {
  readonly schedule: Schedule;
  readonly lesson?: Lesson | undefined;
  /** The step of the lesson at which the visitor has taken over, from 0. The lesson goes on there. */
  readonly step?: number;
  readonly bug?: Bug | undefined;
  readonly isBugOn?: boolean;
  /** The seed that has generated the schedule. */
  readonly seed?: number;
}

export class Player {
  scene: Scene = { schedule: calmSchedule(5) };
  trace = new Trace();
  timeUs = 0;
  /** The times of the steps of the lesson. */
  stepsUs: readonly number[] = [];
  isPlaying = false;
  /** Whether the trace on the page is still that of an earlier schedule. */
  isStale = false;
  /** Simulated time per real time. */
  speed = 0.05;
  /** The time at which the player stops by itself. */
  goalUs: number | undefined;
  readonly #engine: Engine;
  readonly #onChange: () => void;
  #picture = new Picture(5);

  constructor(engine: Engine, onChange: () => void) {
    this.#engine = engine;
    this.#onChange = onChange;
  }

  get picture(): Picture {
    if (this.timeUs < this.#picture.timeUs) this.#show(this.trace);
    return this.#picture.advance(this.trace.events, this.timeUs);
  }

  /** Whether the schedule is the unchanged one of a lesson or a bug. */
  get isScripted(): boolean {
    const { schedule, lesson, bug } = this.scene;
    return schedule === (lesson ?? bug)?.schedule;
  }

  /** The time at which the story of a lesson or a bug begins. */
  get startUs(): number {
    const { bug } = this.scene;
    if (bug !== undefined && this.isScripted) return 1000 * (bug.startMs ?? SETTLED_MS);
    return this.stepsUs[0] ?? 0;
  }

  /** The present step of the lesson, from 0, or -1 before the first. */
  get stepIndex(): number {
    return this.stepsUs.findLastIndex((stepUs) => stepUs <= this.timeUs);
  }

  get isComplete(): boolean {
    return !this.isStale && this.trace.hash !== undefined;
  }

  get isAtEnd(): boolean {
    return this.isComplete && this.timeUs >= this.trace.untilUs;
  }

  /** Shows another scene. Without a time, it begins at `startUs`. */
  open(scene: Scene, timeUs: number = 0): void {
    this.scene = scene;
    this.timeUs = timeUs;
    this.#show(new Trace());
    this.pause();
    this.change({});
  }

  /** Runs the scene again with a change. The old trace stays until the new one has reached the present. */
  change(change: Partial<Scene>): void {
    const isLeaving = this.stepsUs.length > 0 && this.isScripted && change.schedule !== undefined;
    this.scene = { ...this.scene, ...change, ...(isLeaving && { step: this.stepIndex }) };
    const { schedule, lesson, step = 0, bug, isBugOn } = this.scene;
    this.stepsUs = [];
    this.isStale = true;
    this.#engine.run(schedule, isBugOn === true ? bug?.id : undefined, (trace) => {
      const hasSteps = lesson !== undefined && this.isScripted;
      if (trace.hash === undefined && (hasSteps || trace.untilUs <= this.timeUs)) return;
      if (hasSteps) this.stepsUs = timesOf(lesson, trace.events);
      if (trace !== this.trace) this.#show(trace);
      this.isStale = false;
      this.timeUs = Math.min(this.timeUs || (this.stepsUs[step] ?? this.startUs), trace.untilUs);
      this.#onChange();
    });
    this.#onChange();
  }

  /** Adds an action in the next millisecond. Returns the reason if that is not possible. */
  click(click: Click): string | undefined {
    const atMs = Math.floor(this.timeUs / 1000) + 1;
    if (this.picture.violation !== undefined)
      return "the checker has stopped it. Go back in time first";
    const schedule = withClick(this.scene.schedule, click, atMs);
    const refusal = refusalOf(
      atMs < MAX_DURATION_MS ? schedule : { ...schedule, durationMs: Infinity },
    );
    if (refusal !== undefined) return refusal;
    const past = this.trace.events.filter(({ timeUs }) => timeUs < atMs * 1000);
    const preview = new Trace().add(past).add(previewOf(schedule, click, atMs));
    for (const [packet, timeUs] of this.trace.arrivals) preview.arrivals.set(packet, timeUs);
    this.timeUs = preview.untilUs = atMs * 1000 + REACTION_US;
    this.goalUs = undefined;
    this.#show(preview);
    this.change({ schedule });
    return undefined;
  }

  /** Plays until the end, or until `goalUs`. */
  play(goalUs?: number): void {
    if (this.isAtEnd && !this.#mayGrow) this.timeUs = this.startUs;
    this.isPlaying = true;
    this.goalUs = goalUs;
    this.#onChange();
  }

  pause(): void {
    this.isPlaying = false;
    this.goalUs = undefined;
    this.#onChange();
  }

  seek(timeUs: number): void {
    this.timeUs = Math.max(0, Math.min(timeUs, this.trace.untilUs));
    this.pause();
    this.#grow();
  }

  /** Goes to the next or the previous event. */
  step(direction: 1 | -1): void {
    const { timeUs: nowUs, trace } = this;
    const event =
      direction === 1
        ? trace.events.find(({ timeUs }) => timeUs > nowUs)
        : trace.events.findLast(({ timeUs }) => timeUs < nowUs - 2 * REACTION_US);
    this.seek(event === undefined ? direction * Infinity : event.timeUs + REACTION_US);
  }

  /** Lets real time pass. */
  tick(realMs: number): void {
    if (!this.isPlaying) return;
    const { goalUs = Infinity } = this;
    const approach = goalUs === Infinity ? 0 : (goalUs - this.timeUs) / APPROACH_MS;
    const nextUs = this.timeUs + realMs * Math.max(1000 * this.speed, approach);
    this.timeUs = Math.max(this.timeUs, Math.min(nextUs, goalUs, this.trace.untilUs));
    this.#grow();
    if (this.timeUs >= goalUs || this.isAtEnd) this.pause();
  }

  get #mayGrow(): boolean {
    const isShort = this.scene.schedule.durationMs < MAX_DURATION_MS;
    return isShort && !this.isScripted && !this.trace.isViolated;
  }

  /** Makes the run longer shortly before the player reaches its end. */
  #grow(): void {
    const { schedule } = this.scene;
    const isNearEnd = this.timeUs / 1000 > schedule.durationMs - AHEAD_MS / 4;
    if (!isNearEnd || !this.isComplete || !this.#mayGrow) return;
    const durationMs = Math.min(MAX_DURATION_MS, schedule.durationMs + AHEAD_MS);
    this.change({ schedule: { ...schedule, durationMs } });
  }

  #show(trace: Trace): void {
    this.trace = trace;
    this.#picture = new Picture(this.scene.schedule.nodes);
  }
}
