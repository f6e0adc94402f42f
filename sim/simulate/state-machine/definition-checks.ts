// @ts-nocheck
/** Watches the functions of a definition on the members of a run. It finds the mistakes that all members make alike. */

import { inspect } from "node:util";
import { deserialize, serialize } from "node:v8";
import { describeThrown, lineOf } from "../../../src/raft/json/commands.ts";
import { isRefusal } from "../../../src/raft/util/refusal.ts";
import type { AnyDefinition, CommandInfo } from "../../../src/raft/json/definition.ts";
import { HeldState } from "../../../src/raft/json/held-state.ts";
import type { Machine } from "../../../src/raft/json/machine.ts";
import { upgraded } from "../../../src/raft/json/version.ts";
import { kindOf, toText } from "../../../src/raft/json/values.ts";
import { differenceText } from "../difference.ts";
import { valueText } from "../operation.ts";
import type { ExtendedMachine } from "../../../src/raft/interfaces/extension.ts";

type Report = (property: "state" | "exception" | "version", text: string, cause?: unknown) => void;

const IN_FULL = {
  depth: null,
  maxArrayLength: null,
  maxStringLength: null,
  breakLength: Infinity,
  compact: true,
};

/** Returns the machine inside a `jsonState`, or `undefined` for another state machine. */
export function innerOf(outer: ExtendedMachine): Machine | undefined {
  return outer.extension?.supervised && (outer as { machine?: Machine }).machine;
}

/** The default digest of a `jsonState`. Until the log has `initial`, each member has that of its own code. */
export function stateText(outer: ExtendedMachine): string {
  const { header, state } = innerOf(outer) as Machine;
  return header.version === 0 ? "" : textOf(state.value);
}

export class DefinitionChecks {
  /** The highest version that is in force on a member. */
  version: number;
  /** Whether a command has changed the state. */
  hasChanged = false;
  readonly #next: AnyDefinition | undefined;
  readonly #report: Report;
  /** The commands that the workload has sent without regard to the version. */
  readonly #forAnyVersion = new Set<string>();
  #checkedIndex = 0;

  constructor(definition: AnyDefinition | undefined, report: Report) {
    this.version = (definition?.previous ?? definition)?.version ?? 1;
    this.#next = definition?.previous && definition;
    this.#report = report;
  }

  /** Wraps the functions in the machine's own copies of its definitions. */
  watch({ state, versions }: Machine): void {
    // A real member guards only a small state.
    Object.defineProperty(state, "view", { get: () => readOnly(state.value) });
    for (const definition of versions.values()) {
      const given = { ...definition };
      const { whileLeading, upgrade } = given;
      Object.assign(definition, {
        apply: (value, command, info) => this.#apply(given, value, command, info),
        upgrade: upgrade && ((...all) => this.#guarded("upgrade", () => upgrade(...all))),
        whileLeading:
          whileLeading &&
          ((...all) => this.#guarded("whileLeading", () => storable(whileLeading(...all)))),
      } satisfies Partial<AnyDefinition>);
    }
  }

  onApplied({ state, header, failedUpgrade }: Machine): void {
    this.version = Math.max(this.version, header.version);
    if (failedUpgrade !== undefined)
      this.#report("exception", `upgrade has a bug: ${failedUpgrade}`);
    // The member's own holder looks only now and then.
    const held = new HeldState(state.value);
    held.onApplied(1);
    if (held.unfit !== undefined) this.#report("state", held.unfit);
  }

  /** Notes a command that must mean the same before and after the switch. */
  onAnyVersion(command: unknown): void {
    const next = this.#next;
    if (next?.previous === undefined || this.version === next.version) return;
    this.#forAnyVersion.add(textOf(command));
    const accepts = (each: AnyDefinition) => !thrownBy(() => assertAccepted(each, command));
    if (accepts(next) && !accepts(next.previous)) this.#tooEarly(command, "rejects it in check");
  }

  #apply(definition: AnyDefinition, state: object, command: unknown, info: CommandInfo): unknown {
    // `MachineChecks` compares the later members with the first.
    const isFirst = info.index > this.#checkedIndex;
    this.#checkedIndex = Math.max(this.#checkedIndex, info.index);
    if (isFirst && this.#forAnyVersion.has(textOf(command)))
      this.#compareVersions(state, command, info);
    const before = isFirst ? textOf(state) : undefined;
    const isChanged = (): boolean => isFirst && textOf(state) !== before;
    try {
      const result = definition.apply(state, command, info);
      this.hasChanged ||= isChanged();
      return result;
    } catch (error) {
      const shown = valueText(command);
      if (!isRefusal(error))
        this.#report(
          "exception",
          `apply has a bug: for ${shown}, version ${info.version} has thrown: ${describeThrown(error)}`,
          error,
        );
      else if (isChanged())
        this.#report(
          "state",
          `apply has changed the state, and then refused ${shown} with ${error.code}`,
          error,
        );
      throw error;
    }
  }

  /** Runs the command on copies of the state: once just before a switch, and once just after it. */
  #compareVersions(state: object, command: unknown, info: CommandInfo): void {
    const next = this.#next;
    if (next?.previous === undefined || info.version === next.version) return;
    const { previous } = next;
    const later = { ...info, version: info.version + 1 };
    const switched = (old: object): object => {
      const value = upgraded(old, next.upgrade?.(old as never, later), next.initial);
      return kindOf(value) === "Object" ? { ...cloned(next.initial), ...value } : value;
    };
    let [early, late] = [state, state];
    // Other checks name a value that cannot be stored, and a bug of `upgrade`.
    if (thrownBy(() => ([early, late] = [cloned(state), switched(cloned(state))]))) return;
    const before = meaningOf(early);
    const byOld = thrownBy(() => previous.apply(early, cloned(command), info));
    // A command that the next version does not take is not a new one.
    if (thrownBy(() => next.apply(late, cloned(command), later))) return;
    if (byOld !== undefined) {
      const { error } = byOld;
      const what = isRefusal(error)
        ? `refuses it with ${error.code}`
        : `throws (${describeThrown(error)})`;
      return this.#tooEarly(command, what, error);
    }
    const isIgnored = meaningOf(early) === before;
    const byUpgrade = thrownBy(() => (early = switched(early)));
    if (byUpgrade !== undefined)
      return this.#report(
        "exception",
        `upgrade has thrown for the state after ${valueText(command)}: ${describeThrown(byUpgrade.error)}`,
        byUpgrade.error,
      );
    const [found, wanted] = [Buffer.from(meaningOf(early)), Buffer.from(meaningOf(late))];
    if (found.equals(wanted)) return;
    const what = isIgnored ? "ignores it" : "gives it another meaning";
    this.#tooEarly(command, `${what}: the upgraded state has ${differenceText(found, wanted)}`);
  }

  #tooEarly(command: unknown, what: string, cause?: unknown): void {
    const text = `${valueText(command)} is sent before version ${this.#next?.version} is in force, and the previous version ${what}`;
    this.#report("version", text, cause);
  }

  #guarded<Value>(name: string, run: () => Value): Value {
    try {
      return run();
    } catch (error) {
      this.#report("exception", `${name} has a bug: ${describeThrown(error)}`, error);
      throw error;
    }
  }
}

function thrownBy(run: () => unknown): { readonly error: unknown } | undefined {
  try {
    return void run();
  } catch (error) {
    return { error };
  }
}

function storable(command: unknown): unknown {
  lineOf(command, 1);
  return command;
}

/** Unlike `structuredClone`, it keeps a `Buffer`. */
function cloned<Value>(value: Value): Value {
  return deserialize(serialize(value)) as Value;
}

function textOf(value: unknown): string {
  try {
    return toText("state", value);
  } catch {
    // A state may have cycles.
    return inspect(value, IN_FULL);
  }
}

/** Describes a state without the order of its keys and without rounding errors, in which two correct versions can differ. */
function meaningOf(state: object): string {
  const text = inspect(state, { ...IN_FULL, sorted: true });
  return text.replaceAll(
    /-?\d+\.\d+(?:e-\d+)?/g,
    (digits) => `${Number(Number(digits).toFixed(6))}`,
  );
}
