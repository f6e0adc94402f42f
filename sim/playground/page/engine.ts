/** Runs schedules in a worker, and collects their traces. */

import type { Schedule } from "../../simulator/schedule/schedule.ts";
import { engineCode, type PageData, type RunPart, type RunRequest } from "../engine-code.ts";
import type { PlayEvent } from "../recording.ts";

/** A worker that posts nothing for this time is ended. */
const SILENCE_MS = 15_000;

export class Trace {
  readonly events: PlayEvent[] = [];
  /** The time at which each message first arrives or is lost. */
  readonly arrivals = new Map<number, number>();
  /** The trace is known up to this time. */
  untilUs = 0;
  /** It is set when the trace is complete. */
  hash: string | undefined;
  isViolated = false;

  add(events: readonly PlayEvent[]): this {
    for (const event of events) {
      this.events.push(event);
      this.untilUs = event.timeUs;
      if (event.type === "violation") this.isViolated = true;
      if ((event.type === "deliver" || event.type === "lose") && !this.arrivals.has(event.packet))
        this.arrivals.set(event.packet, event.timeUs);
    }
    return this;
  }
}

export class Engine {
  readonly #data: PageData;
  readonly #onProblem: (text: string) => void;
  /** The worker stays for the next run, because its first run is several times slower. */
  #worker: { readonly bug: string | undefined; readonly started: Promise<Worker> } | undefined;
  #onPart: (part: RunPart) => void = () => undefined;
  #runs = 0;
  #watchdog: ReturnType<typeof setTimeout> | undefined;

  constructor(data: PageData, onProblem: (text: string) => void) {
    this.#data = data;
    this.#onProblem = onProblem;
  }

  /** Ends the last run and starts another one. Calls `onGrown` after each part of its trace. */
  run(schedule: Schedule, bug: string | undefined, onGrown: (trace: Trace) => void): void {
    const request: RunRequest = { id: ++this.#runs, schedule };
    const trace = new Trace();
    this.#onPart = ({ id, events, hash, problem }) => {
      if (id !== request.id) return;
      if (problem !== undefined) return this.#fail(problem);
      trace.add(events).hash = hash;
      if (hash !== undefined && !trace.isViolated) trace.untilUs = schedule.durationMs * 1000;
      this.#watch(hash === undefined);
      onGrown(trace);
    };
    if (this.#worker?.bug !== bug) this.#end();
    this.#worker ??= { bug, started: this.#start(bug) };
    this.#watch(true);
    void this.#worker.started.then((worker) => worker.postMessage(request));
  }

  async #start(bug: string | undefined): Promise<Worker> {
    const code = new Blob([await engineCode(this.#data, bug)], { type: "text/javascript" });
    const url = URL.createObjectURL(code);
    const worker = new Worker(url);
    worker.addEventListener("message", () => URL.revokeObjectURL(url), { once: true });
    worker.addEventListener("message", ({ data }: MessageEvent<RunPart>) => this.#onPart(data));
    worker.addEventListener("error", ({ message }) => this.#fail(message));
    return worker;
  }

  #watch(isRunning: boolean): void {
    clearTimeout(this.#watchdog);
    if (isRunning)
      this.#watchdog = setTimeout(() => this.#fail("it makes no progress"), SILENCE_MS);
  }

  #fail(problem: string): void {
    this.#onPart = () => undefined;
    this.#watch(false);
    this.#end();
    this.#onProblem(problem);
  }

  #end(): void {
    void this.#worker?.started.then((worker) => worker.terminate());
    this.#worker = undefined;
  }
}
