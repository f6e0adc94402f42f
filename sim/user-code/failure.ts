/** The error that `simulate` rejects with, and its message. */

import type { Violation } from "../simulator/engine/trace.ts";
import { NEVER } from "./settles.ts";

/** @internal */
export interface FoundViolation {
  readonly seed: number;
  readonly violation: Violation;
  /** The events of the shortest run found with the same violation, as text. May be empty. */
  readonly story: string;
  readonly cause: unknown;
  /** Describes the state for which `invariant` has failed. */
  readonly state?: string | undefined;
  /** The file with the page of this run, the reason why it was not written, or how to get it. */
  readonly report?: string | undefined;
  /** Whether the state machine is a definition, whose author writes no `snapshot` and no `restore`. */
  readonly isDefinition?: boolean;
  readonly finder?: "simulate" | "scenario";
}

/**
 * A violation that `simulate` or `scenario` has found. To recognise it, compare `code`, not the class. The message names the
 * property, what to look for, the event and the seed, and how to replay the run. It ends with the events of a shorter
 * run with the same violation.
 */
export class SimulationError extends Error {
  override readonly name = "SimulationError";
  readonly code = "SIMULATION_VIOLATION";
  /**
   * The violated property:
   *
   * - `"workload"`, `"invariant"`, `"digest"` or `"atEnd"`: this function threw an error, which is the `cause`, or its check returned `false`.
   * - `"scenario"`: the script of a scenario threw the `cause`. `"stuck"`: the script does not end.
   * - `"state"`: a command of a definition has stored or returned a value that cannot be stored.
   * - `"read"`: a read, `query` or `whileLeading` of a definition has tried to change the state. Or a query of a module gave two answers for one state.
   * - `"exception"`: a command, `upgrade` or `whileLeading` of a definition has thrown the `cause`.
   * - `"restless"`: `whileLeading` of a definition never stops returning commands.
   * - `"version"`: a command has another meaning in the next version of a definition.
   * - `"endless"`: a call of the workload, a handler or a command does not end.
   * - `"workflow"`: outside of its steps, a workflow has an effect, uses the clock or randomness, or differs between attempts.
   * - `"determinism"`: two runs with the same seed differed. The message shows the first difference.
   * - `"effect"`: no call of `db`, `propose` or `read` was answered in any run, and no handler has returned. Or no command has changed
   *   the state of a definition, or its new version never became active.
   * - `"no-unexpected-stop"`, `"no-uncaught-error"`: a member stopped, or an error was not caught.
   * - `"same-state"`, `"faithful-snapshots"`, `"correct-results"`, `"applied-once"`, `"fresh-reads"`: a state machine, a snapshot or the result of a client is wrong.
   * - `"leader-elected"`, `"calls-answered"`, `"members-converge"`, `"stable-leader"`: the cluster makes no progress although all faults have ended.
   * - `"work-finishes"`: after the faults, a job does not end.
   *
   * All other properties concern the library itself: please report them.
   */
  readonly property: string;
  /** The seed that reproduces the violation. */
  readonly seed: number;
  /** Number of the simulator's event at which the violation was found. */
  readonly event: number;
  /** Simulated time of the violation since the start of the run, in milliseconds. */
  readonly timeMs: number;
  readonly #story: string;

  /** @internal */
  constructor(found: FoundViolation) {
    const { cause, seed, story, violation } = found;
    super(textOf(found), cause === undefined ? undefined : { cause });
    this.property = violation.property;
    this.seed = seed;
    this.event = violation.step;
    this.timeMs = violation.timeUs / 1000;
    this.#story = story;
  }

  /** The events of the shortest run found with the same violation, as in the message. May be empty. */
  get story(): string {
    return this.#story;
  }
}

/** Advice on what to look for, by property. */
const HINTS: Readonly<Partial<Record<string, string>>> = {
  workload:
    "`cause` is the error that was thrown; a workload has to catch all errors except those that faults cause in `db`, `propose` and `read`",
  scenario: "`cause` is the error that was thrown, and its stack has the line of the script",
  stuck:
    "most calls need a majority of members that run and reach each other. If the script only needs more time, raise `durationMs`",
  invariant:
    "`cause` is the error that was thrown; the events below show the commands that led to this state",
  digest:
    "`digest` must return a string, a number or bytes for every state, including the initial one",
  state: "keep only plain values in the state and in results; in production, this call would fail",
  read: "only a command may change the state; work on a copy, as with `toSorted()` for `sort()`, or `copy(state)` for a library that freezes or marks objects",
  restless:
    "the command must remove the reason for which `whileLeading` has returned it; check that both use the same condition. For periodic work, keep the time of the next turn in the state",
  exception:
    "to refuse a command, throw a `Refusal`; any other exception is a bug, and `cause` has its stack",
  version:
    "a caller does not know which version runs its command, so a name keeps the meaning of its input, of the output of its schema, and of its result. Give another unit or meaning a new name, and check that `upgrade` converts the whole state",
  atEnd:
    '`cause` is the error that was thrown; remember that a command with the outcome "unknown" may or may not have been applied',
  endless: "look for an endless loop in the workload, a handler or a command",
  workflow:
    "each attempt runs the function from its start, so move effects, the clock, randomness and reads of changing data into `flow.step`, and wait with `flow.sleep`",
  determinism:
    "a run must depend only on its seed; look for variables that outlive a run, such as a top-level counter (keep them in `model`), and for clocks, randomness or I/O. " +
    "Packages for ids have such variables, too: in this test, use `crypto.randomUUID()` instead, `v7({})` for `v7()` of uuid, or `customRandom(urlAlphabet, 21, (size) => randomBytes(size))` for `nanoid`",
  effect: "the workload must call `db`, or `propose` or `read` if there is a `stateMachine`",
  "work-finishes":
    "look for a timer or I/O in the handler: simulated time has neither. A fake can also wait forever for a promise of a process that has died",
  "no-unexpected-stop":
    "a member stops if `apply`, `snapshot` or `restore` throws, or if `apply` does not return one result per command",
  "same-state":
    "`apply` must return the same result on every member; look for clocks, randomness, variables outside of the state, or fields that `snapshot` leaves out",
  "faithful-snapshots":
    "`snapshot` must contain the state at the moment of the call; look for variables outside of the state, and for fields that it or `restore` leaves out, or that later commands change",
  "correct-results":
    "`apply` must return the same result on every member; look for clocks, randomness, or results that change after `apply` has returned them",
  "applied-once":
    "look for code in `apply` that changes the bytes of a command; `apply` must copy them first, because the log still uses them",
  "fresh-reads":
    "the result of `query` must depend only on the applied commands; look for clocks, randomness, or fields that `snapshot` leaves out",
  "no-uncaught-error":
    "look for a promise that is not awaited, in the workload or in the state machine",
  "calls-answered":
    "look for a timer or I/O in the state machine or in the workload: simulated time has neither. A fake can also wait forever for a promise of a process that has died",
  "leader-elected":
    "look for a timer or I/O in `durable.open`: simulated time has neither. If your state machine has none, please report this as a bug in quorate",
  "members-converge": "look for a timer or I/O in the state machine: simulated time has neither",
};

const HINT_OF_LIBRARY = "this is probably a bug in quorate: please report it with this message";

const HINTS_FOR_DEFINITIONS: typeof HINTS = {
  ...HINTS,
  "no-unexpected-stop":
    "a member stops if its code lacks the active version, or has other commands or fields under the same number",
  "same-state": HINT_OF_LIBRARY,
  "faithful-snapshots": HINT_OF_LIBRARY,
  "correct-results": HINT_OF_LIBRARY,
  "fresh-reads":
    "the function of a read must depend only on the state; look for clocks, randomness, or variables that change",
};

function hintOf({ property, text }: Violation, hints: typeof HINTS): string {
  return hints[text.includes(NEVER) ? "calls-answered" : property] ?? HINT_OF_LIBRARY;
}

function textOf({
  seed,
  violation,
  story,
  state,
  report,
  isDefinition,
  finder = "simulate",
}: FoundViolation): string {
  const { property, text, step, timeUs } = violation;
  return [
    `${property}: ${text}`,
    ...(property === "invariant" ? [`  state:  ${state}`] : []),
    `  hint:   ${hintOf(violation, isDefinition === true ? HINTS_FOR_DEFINITIONS : HINTS)}`,
    `  found:  seed ${seed}, event ${step}, ${(timeUs / 1000).toFixed(1)} ms`,
    `  replay: ${finder}({ ..., seed: ${seed} }), or QUORATE_SEED=${seed} in the environment`,
    ...(report === undefined ? [] : [`  report: ${report}`]),
    ...(story === "" ? [] : ["", story]),
  ].join("\n");
}
