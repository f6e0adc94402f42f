/** Watches the functions of a definition on the members of a run. It reports the mistakes that would only fail a call in production. */

import { inspect } from "node:util";
import type { ExtendedMachine } from "../../../src/raft/interfaces/hooks/hooks.ts";
import type { Report } from "../../../src/replicate/definition/coordinator.ts";
import { commandFrom, describeThrown, MARK } from "../../../src/replicate/definition/commands.ts";
import type {
  AnyDefinition,
  AnyRun,
  Version,
} from "../../../src/replicate/definition/definition.ts";
import { bufferOf, hasMark, linesOf, partOf } from "../../../src/replicate/definition/entries.ts";
import type { Machine } from "../../../src/replicate/definition/machine.ts";
import { toText } from "../../../src/raft/codec/values.ts";
import { format } from "../../../src/raft/util/format.ts";
import { isRefusal } from "../../../src/raft/util/refusal.ts";
import type { SeenRun } from "../../simulator/raft/runs.ts";
import { callText, IN_FULL, isBareRead, NamedCall, requestText } from "../operation.ts";
import { bugText, ReleaseCheck, type Problem } from "./release-check.ts";
import { recordState } from "./state-record.ts";

/** The options of a run that concern its definition. */
interface Release {
  readonly definition?: AnyDefinition | undefined;
  readonly changed?: readonly string[] | undefined;
  readonly rollsOut?: boolean | undefined;
}

/** The start of the error that a view throws for a write. */
const REFUSED_WRITE = "a read cannot change the state";

/** Returns the state machine inside a `jsonState`, or `undefined` for another state machine. */
export function innerOf(outer: ExtendedMachine): Machine | undefined {
  return outer.raftHooks?.supervised && (outer as { machine?: Machine }).machine;
}

/** The default digest of a `jsonState`. Until the log has `initial`, each member has that of its own code. */
export function stateText(outer: ExtendedMachine): string {
  const { header, state } = innerOf(outer) as Machine;
  return header.version === 0 ? "" : textOf(state.value);
}

export class DefinitionChecks {
  /** The highest version that is active on a member. */
  version = 0;
  /** Whether a command has changed the state. */
  hasChanged = false;
  readonly #release: ReleaseCheck | undefined;
  readonly #report: (problem: Problem) => void;

  constructor({ definition, changed, rollsOut }: Release, report: (problem: Problem) => void) {
    this.#release =
      rollsOut === true && definition ? new ReleaseCheck(definition, changed) : undefined;
    this.#report = report;
  }

  /** Wraps the calls of a state machine, and the functions in its own copies of its definitions. */
  watch(machine: Machine): void {
    const [query, parse] = [machine.query.bind(machine), machine.parse.bind(machine)];
    machine.query = (asked) => {
      if (typeof asked !== "function" && machine.definition.query === undefined)
        return query(asked);
      const shown = requestText({ type: "read", query: asked, consistency: "linearizable" });
      const reader = typeof asked === "function" ? shown : `query, in the ${shown}`;
      return isBareRead(asked)
        ? this.#readingBare(machine, reader, () => query(asked))
        : this.#reading(reader, () => query(asked));
    };
    machine.parse = (name, input) => {
      const payload = parse(name, input);
      if (machine.version === this.#release?.oldVersion)
        this.#release.onParsed(name, input, payload.slice(1));
      return payload;
    };
    for (const version of machine.versions.values()) {
      const { commands, whileLeading, upgrade } = version;
      Object.assign(version, {
        commands: new Map(
          [...commands].map(([name, each]) => [name, { ...each, run: this.#run(name, each.run) }]),
        ),
        upgrade: upgrade && ((...all) => this.#guarded("upgrade", () => upgrade(...all))),
        whileLeading:
          whileLeading &&
          ((...all) =>
            this.#guarded("whileLeading", () => {
              const due = this.#reading("whileLeading", () => whileLeading(...all));
              // A member only logs these mistakes.
              if (Array.isArray(due)) parse(due[0] as string, due[1]);
              else if (due !== undefined && due !== null && due !== false)
                throw new TypeError(`it must return [name, input], not ${format(due)}`);
              return due;
            })),
      } satisfies Partial<Version>);
    }
  }

  onApplied({ header }: Machine): void {
    this.version = Math.max(this.version, header.version);
  }

  /** Looks at the results and the patch of a run. A value that cannot be stored fails its command only after the function has returned. */
  onRun({ payload, entries }: SeenRun<unknown>, machine: ExtendedMachine): void {
    if (hasMark(payload, MARK.upgrade) && entries.length === 0) {
      const report = JSON.parse(machine.raftHooks?.announcer?.announcement ?? "{}") as Report;
      // The marks of a `privateText` would only disturb here.
      const thrown = report.failedUpgrade?.replace(/^«\w+: |»$/g, "");
      return this.#report({ property: "exception", text: `upgrade has a bug: ${thrown}` });
    }
    if (!hasMark(payload, MARK.parsed)) return;
    const parts = entries.flatMap((entry) => partOf(entry)?.bytes ?? []);
    const [, line = "", ...changes] = linesOf(Buffer.concat(parts));
    this.hasChanged ||= changes.some((each) => each.startsWith("\t["));
    const result = line.slice(line.indexOf("\t") + 1);
    if (!result.startsWith(MARK.error)) return;
    const [code, , message] = JSON.parse(result.slice(1)) as string[];
    const call = commandFrom(bufferOf(payload).toString("utf8", 1), "logged");
    if (code === "RAFT_APPLY_FAILED" && call !== undefined)
      this.#report({ property: "state", text: `${callText(call)} has failed: ${message}` });
  }

  #run(name: string, run: AnyRun): AnyRun {
    return (state, input, info) => {
      const problem = this.#release?.problemOf(name, input, state, info);
      if (problem !== undefined) this.#report(problem);
      try {
        return run(state, input, info);
      } catch (cause) {
        if (isRefusal(cause)) throw cause;
        const text = `${bugText(new NamedCall(name, input), info.version)}: ${describeThrown(cause)}`;
        this.#report({ property: "exception", text, cause });
        throw cause;
      }
    };
  }

  /** Runs a function that gets a view. A write is reported even if the workload catches the error of its read. */
  #reading<Value>(reader: string, run: () => Value): Value {
    try {
      return run();
    } catch (cause) {
      if (describeThrown(cause).startsWith(REFUSED_WRITE))
        this.#report({
          property: "read",
          text: `a change of the state was tried by ${reader}`,
          cause,
        });
      throw cause;
    }
  }

  /** Runs a function that gets the real state. */
  #readingBare<Value>({ state }: Machine, reader: string, run: () => Value): Value {
    const changedPart = recordState(state.value);
    try {
      return run();
    } finally {
      const path = changedPart();
      if (path !== undefined) {
        const text = `${path} was changed through unsafeBareState by ${reader}`;
        this.#report({ property: "read", text });
      }
    }
  }

  #guarded<Value>(name: string, run: () => Value): Value {
    try {
      return run();
    } catch (cause) {
      const text = `${name} has a bug: ${describeThrown(cause)}`;
      this.#report({ property: "exception", text, cause });
      throw cause;
    }
  }
}

function textOf(value: unknown): string {
  try {
    return toText("state", value);
  } catch {
    // A state may have cycles.
    return inspect(value, IN_FULL);
  }
}
