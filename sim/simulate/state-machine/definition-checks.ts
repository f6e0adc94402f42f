// @ts-nocheck
/** Watches the functions of a definition on the members of a run. It finds the mistakes that all members make alike. */

import { inspect } from "node:util";
import type { ExtendedMachine } from "../../../src/raft/interfaces/extension.ts";
import { describeThrown } from "../../../src/raft/definition/commands.ts";
import type { AnyDefinition, AnyRun, Version } from "../../../src/raft/definition/definition.ts";
import { HeldState } from "../../../src/raft/definition/held-state.ts";
import type { Machine } from "../../../src/raft/definition/machine.ts";
import { toText } from "../../../src/raft/definition/values.ts";
import { format } from "../../../src/raft/util/check-options.ts";
import { isRefusal } from "../../../src/raft/util/refusal.ts";
import { callText, IN_FULL, NamedCall, requestText } from "../operation.ts";
import { bugText, ReleaseCheck, type Problem } from "./release-check.ts";
import { recordState } from "./state-record.ts";

/** The options of a run that concern its definition. */
interface Release {
  readonly definition?: AnyDefinition | undefined;
  readonly changed?: readonly string[] | undefined;
  readonly rollsOut?: boolean | undefined;
}

/** Returns the state machine inside a `jsonState`, or `undefined` for another state machine. */
export function innerOf(outer: ExtendedMachine): Machine | undefined {
  return outer.extension?.supervised && (outer as { machine?: Machine }).machine;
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
  #checkedIndex = 0;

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
      return this.#reading(machine, reader, () => query(asked));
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
              const due = this.#reading(machine, "whileLeading", () => whileLeading(...all));
              // A member only logs these mistakes.
              if (Array.isArray(due)) parse(due[0] as string, due[1]);
              else if (due !== undefined && due !== null && due !== false)
                throw new TypeError(`it must return [name, input], not ${format(due)}`);
              return due;
            })),
      } satisfies Partial<Version>);
    }
  }

  onApplied({ state, header, failedUpgrade }: Machine): void {
    this.version = Math.max(this.version, header.version);
    // The marks of a `privateText` would only disturb here.
    const thrown = failedUpgrade?.replace(/^«\w+: |»$/g, "");
    if (thrown !== undefined)
      this.#report({ property: "exception", text: `upgrade has a bug: ${thrown}` });
    // The member's own holder looks only now and then.
    const held = new HeldState(state.value);
    held.onApplied(1);
    if (held.unserializable !== undefined)
      this.#report({ property: "state", text: held.unserializable });
  }

  #run(name: string, run: AnyRun): AnyRun {
    return (state, input, info) => {
      // `MachineChecks` compares the later members with the first.
      const isFirst = info.index > this.#checkedIndex;
      this.#checkedIndex = Math.max(this.#checkedIndex, info.index);
      const problem = isFirst ? this.#release?.problemOf(name, input, state, info) : undefined;
      if (problem !== undefined) this.#report(problem);
      const before = isFirst ? textOf(state) : undefined;
      const isChanged = (): boolean => isFirst && textOf(state) !== before;
      try {
        const result = run(state, input, info);
        this.hasChanged ||= isChanged();
        return result;
      } catch (cause) {
        const call = new NamedCall(name, input);
        if (!isRefusal(cause)) {
          const text = `${bugText(call, info.version)}: ${describeThrown(cause)}`;
          this.#report({ property: "exception", text, cause });
        } else if (isChanged()) {
          const text = `${callText(call)} has changed the state, and then refused with ${cause.code}`;
          this.#report({ property: "state", text, cause });
        }
        throw cause;
      }
    };
  }

  /** Runs a function that must change neither the state nor the copy of its root, which later reads get, too. */
  #reading<Value>({ view, state }: Machine, reader: string, run: () => Value): Value {
    const changedPart = recordState(view, state.value);
    try {
      return run();
    } finally {
      const path = changedPart();
      if (path !== undefined)
        this.#report({ property: "read", text: `${path} was changed by ${reader}` });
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
