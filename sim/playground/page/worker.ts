/** The worker that runs schedules, one at a time, and posts their events in parts. */

import { messageOf } from "../../../src/raft/errors.ts";
import type { RunPart, RunRequest } from "../engine-code.ts";
import { record, type PlayEvent } from "../recording.ts";

const MAX_EVENTS = 500_000;
const PART_EVENTS = 500;

const post = (part: RunPart): void => postMessage(part);
let newest = 0;
let running = Promise.resolve();

async function run({ id, schedule }: RunRequest): Promise<void> {
  const events: PlayEvent[] = [];
  let [count, steps] = [0, 0];
  // The page ends this worker when it gets a problem, even in the middle of an endless step.
  const refuse = (): void =>
    post({ id, events: [], problem: `it has more than ${MAX_EVENTS} events` });
  const onEvent = (event: PlayEvent): void => {
    if (++count === MAX_EVENTS) refuse();
    if (count < MAX_EVENTS && events.push(event) === PART_EVENTS)
      post({ id, events: events.splice(0) });
  };
  const isOver = (): boolean => {
    if (++steps === MAX_EVENTS) refuse();
    return id !== newest;
  };
  try {
    const { hash } = await record(schedule, onEvent, isOver);
    post({ id, events, hash });
  } catch (error) {
    post({ id, events: [], problem: messageOf(error) });
  }
}

addEventListener("message", ({ data }: MessageEvent<RunRequest>) => {
  newest = data.id;
  running = running.then(() => run(data));
});
