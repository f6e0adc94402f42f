/** The code of the engine as the page carries it, and the messages of the worker that runs it. */

import type { Schedule } from "../simulator/schedule/schedule.ts";
import { unpacked } from "./link.ts";
import type { PlayEvent } from "./recording.ts";

/** Replaces the characters from `start` to below `end`. */
export type Patch = readonly [start: number, end: number, text: string];

export interface BugCode {
  /** The changed lines of the sources, for the visitor. */
  readonly changes: readonly {
    readonly file: string;
    readonly before: string;
    readonly after: string;
  }[];
  /** The changes of the engine. The last one comes first, so that the positions of the others stay valid. */
  readonly patches: readonly Patch[];
}

export interface PageData {
  readonly version: string;
  /** The script of the worker, deflated and in base64url. */
  readonly engine: string;
  readonly bugs: Readonly<Record<string, BugCode>>;
}

/** Asks the worker for a run. It ends all earlier ones. */
export interface RunRequest {
  readonly id: number;
  readonly schedule: Schedule;
}

/** The next events of a run. The last part has the hash, or the reason why the run was ended. */
export interface RunPart {
  readonly id: number;
  readonly events: readonly PlayEvent[];
  readonly hash?: string;
  readonly problem?: string;
}

/** Returns the script of the worker, with a bug or without one. */
export async function engineCode(
  { engine, bugs }: PageData,
  bug: string | undefined,
): Promise<string> {
  return (bugs[bug ?? ""]?.patches ?? []).reduce(
    (code, [start, end, text]) => code.slice(0, start) + text + code.slice(end),
    await unpacked(engine, Infinity),
  );
}
