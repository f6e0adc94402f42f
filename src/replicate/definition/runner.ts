/**
 * Runs commands on the leader, once, just before they enter the log. The log gets their results and their patch.
 *
 * Logging the commands themselves would be simpler. But each member would then run them with whatever code, settings and clock it has, also
 * after a restart, and could arrive at another state than the one that was acknowledged.
 *
 * A command does not wait for the commit of the one before: it sees the patches in flight as an overlay. That is safe because all of them are
 * earlier entries of the same leader. If its own entry is committed, then so are they (section 5.3 of the paper).
 */

import type { LogIndex, Term } from "../../core/types.ts";
import { codeOf, isError, isRaftError } from "../../raft/errors.ts";
import type { Run, Runner, RunPlace } from "../../raft/interfaces/hooks/runner.ts";
import { recordNotifications, type Subject } from "../../raft/interfaces/waiting.ts";
import { atLimit } from "../../raft/util/bounds.ts";
import { putField } from "../../raft/util/objects.ts";
import { sizeOf } from "../../raft/util/format.ts";
import { privateText } from "../../raft/util/logging.ts";
import { isRefusal } from "../../raft/util/refusal.ts";
import { runOfBackupNote } from "./backup-note.ts";
import { commandFrom, describeThrown, errorLine, MARK, NOT_JSON, resultLine } from "./commands.ts";
import { observed, readable } from "./commands.ts";
import { outlineOf, upgraded, type CommandInfo, type Version } from "./definition.ts";
import { Draft } from "../draft/draft.ts";
import { growthOf } from "../draft/growth.ts";
import { Layer } from "../draft/overlays.ts";
import { overlayPatch, type Patch } from "../draft/patch.ts";
import { bufferOf, entriesOf, hasMark, lengthOf } from "./entries.ts";
import { SLICE_MS } from "./held-state.ts";
import type { Machine } from "./machine.ts";
import { MAX_TEXT_BYTES, roomForCalls, SMALL_BYTES, toSmallText } from "../../raft/codec/sizes.ts";
import { copyOf } from "../../raft/codec/values.ts";

/** A run that this member has not applied yet. */
interface Flight {
  /** The index of its last entry, once that is in the log. */
  index: LogIndex;
  readonly patches: Patch[];
  bytes: number;
  /** `Header.indexOffset` after it. */
  readonly indexOffset: number;
}

/** Commands that share a patch. `texts` are their lines in the run. */
interface Section {
  readonly count: number;
  readonly patch: Patch | undefined;
  readonly texts: readonly string[];
}

const NO_ROOM =
  "the results and changes of the calls that share this log entry may only fill an eighth of the heap: make fewer such calls at once";

/** Maximum size in bytes of a patch, which must fit into a string. */
const MAX_PATCH_BYTES = 500_000_000;

/** Number of characters from which a result causes a warning. */
const LARGE_RESULT = 100_000;

/** Minimum time in milliseconds between two log lines about the exceptions of one command. */
const LOG_PAUSE_MS = 10_000;

export class CommandRunner implements Runner {
  /** The exception of `upgrade` as a `privateText`, if it has thrown in this process. */
  failedUpgrade: string | undefined;
  /** Gets the time in milliseconds for which each step has blocked the event loop. */
  onStep: ((tookMs: number) => void) | undefined;
  readonly #machine: Machine;
  #term: Term = 0;
  #flights: Flight[] = [];
  /** The overlay for this revision of the state. It has the patches of so many whole flights, and so many of the next. */
  #overlay = { revision: -1, layer: new Layer(), flights: 0, patches: 0 };
  readonly #loggedAt = new Map<string, number>();
  #hasWarned = false;
  readonly #room = roomForCalls();

  constructor(machine: Machine) {
    this.#machine = machine;
  }

  hasRun(payload: Uint8Array): boolean {
    return hasMark(payload, MARK.run);
  }

  hasRoom(term: Term): boolean {
    this.#land(term);
    const bytes = this.#flights.reduce((sum, flight) => sum + flight.bytes, 0);
    return !atLimit("patchBytesInFlight", bytes >= this.#machine.bounds.patchBytesInFlight);
  }

  begin(payload: Uint8Array, place: RunPlace): Run {
    if (hasMark(payload, MARK.start)) return unchanged(payload);
    if (hasMark(payload, MARK.backup)) return runOfBackupNote(payload);
    this.#land(place.term);
    const text = bufferOf(payload).toString();
    const [sender = "", ...lines] = text.split(MARK.parsed);
    const offset = this.#flights.at(-1)?.indexOffset ?? this.#machine.header.indexOffset;
    const indexOffset = offset + Math.max(0, lines.length - 1);
    const flight: Flight = { index: Infinity, patches: [], bytes: 0, indexOffset };
    this.#flights.push(flight);
    const info = {
      index: place.index + offset,
      term: place.term,
      time: place.time,
      version: this.#machine.version,
    };
    const texts = [sender === MARK.upgrade ? "" : sender];
    let [done, last]: [number, Draft?] = [0];
    return {
      step: () => {
        const startedAt = this.#now;
        try {
          if (sender === MARK.upgrade) return this.#upgrade(info, place.maxBytes);
          const isFirst = done === 0;
          const draft = new Draft(this.#machine.state.value, this.#layer());
          const room = this.#room - flight.bytes;
          const section = this.#section(draft, lines, done, info, startedAt + SLICE_MS, room);
          done += section.count;
          if (section.patch !== undefined) flight.patches.push(section.patch);
          flight.bytes += lengthOf(section.texts);
          texts.push(...section.texts);
          last = isFirst && section.patch !== undefined ? draft : undefined;
          return done < lines.length ? undefined : entriesOf(texts, place.maxBytes);
        } finally {
          this.onStep?.(this.#now - startedAt);
        }
      },
      shrinks: () => last !== undefined && growthOf(last) < 0,
      end: (index) => {
        if (index !== undefined) return void (flight.index = index);
        this.#flights = this.#flights.filter((each) => each !== flight);
        this.#overlay.revision = -1;
      },
    };
  }

  get #now(): number {
    return this.#machine.now;
  }

  /** Forgets the runs that are applied, and those of an earlier term. */
  #land(term: Term): void {
    const { changedAt } = this.#machine.header;
    if (term === this.#term && !((this.#flights[0]?.index ?? Infinity) <= changedAt)) return;
    this.#flights =
      term === this.#term ? this.#flights.filter(({ index }) => index > changedAt) : [];
    this.#term = term;
    this.#overlay.revision = -1;
  }

  /** Returns the overlay of all patches in flight. It is made anew when the state below it has changed. */
  #layer(): Layer {
    const { revision, state } = this.#machine;
    this.#land(this.#term);
    if (this.#overlay.revision !== revision)
      this.#overlay = { revision, layer: new Layer(), flights: 0, patches: 0 };
    const overlay = this.#overlay;
    for (; ; overlay.flights += 1, overlay.patches = 0) {
      const { patches } = this.#flights[overlay.flights] as Flight;
      while (overlay.patches < patches.length)
        overlayPatch(state.value, patches[overlay.patches++] as Patch, overlay.layer);
      if (overlay.flights === this.#flights.length - 1) return overlay.layer;
    }
  }

  /**
   * Runs commands from position `from` on, until none is left, or the time or the `room` of their batch is used up. They share one patch.
   * Without room, one command runs, and counts only if it logs little.
   */
  #section(
    draft: Draft,
    lines: readonly string[],
    from: number,
    info: CommandInfo,
    endsAt: number,
    room: number,
  ): Section {
    const [results, subjects]: [string[], Subject[]] = [[], []];
    const { term, time, version } = info;
    let left = room;
    do {
      const line = lines[from + results.length];
      const own = { index: info.index + from + results.length, term, time, version };
      const result = line ? this.#command(draft, line, own, subjects) : "";
      results.push(result);
      left -= result.length;
    } while (from + results.length < lines.length && left > 0 && this.#now < endsAt);
    try {
      const patch = draft.finish();
      const notices = [...new Set(subjects)].map((subject) => `\t${JSON.stringify(subject)}`);
      const texts = results.concat(patch ? patchLine(patch) : [], notices);
      if (room > 0 || lengthOf(texts) <= SMALL_BYTES + (lines[from] as string).length)
        return { count: results.length, patch, texts };
      return this.#dropped(results, errorLine("RAFT_OVERLOADED", "rejected", NO_ROOM));
    } catch (error) {
      if (!(error instanceof RangeError) && codeOf(error) !== "ERR_STRING_TOO_LONG") throw error;
      const text = `the changes of the command have more than ${MAX_PATCH_BYTES} bytes`;
      return this.#dropped(results, errorLine("RAFT_TOO_LARGE", "rejected", text));
    }
  }

  /** Returns a section without effect, in which each of these commands ends with `error`. */
  #dropped(results: readonly string[], error: string): Section {
    for (const [name = "", own] of results.map((line) => line.split("\t", 2)))
      if (own !== undefined && isSuccess(own)) this.#machine.activity.onLateError(name);
    const texts = results.map((line) => line && line.replace(/\t.*/s, `\t${error}`));
    return { count: results.length, patch: undefined, texts };
  }

  /** Returns the line of a command. Adds the subjects that it has notified to `subjects`, unless it has no effect. */
  #command(draft: Draft, line: string, info: CommandInfo, subjects: Subject[]): string {
    const machine = this.#machine;
    const command = commandFrom(line, "logged");
    if (command === undefined)
      return `?\t${errorLine("RAFT_INVALID_COMMAND", "rejected", NOT_JSON)}`;
    const { name, input } = command;
    const run = machine.definition.commands.get(name)?.run;
    if (run === undefined)
      return `?\t${errorLine("RAFT_VERSION_MISMATCH", "rejected", machine.lacks(name))}`;
    const earlier = subjects.length;
    const startedAt = machine.activity.isObserved ? this.#now : undefined;
    let result: string;
    try {
      result = recordNotifications(subjects, () =>
        draft.run((state) => this.#resultOf(name, () => run(state, input, info)), isSuccess),
      );
    } catch (error) {
      result = this.#onException(name, error);
    }
    if (!isSuccess(result)) subjects.length = earlier;
    machine.activity.onCall(name, result, startedAt === undefined ? 0 : this.#now - startedAt);
    return `${name}\t${result}`;
  }

  /** Encodes the result or the exception of a command while its draft is open, because both can contain parts of the state. */
  #resultOf(name: string, run: () => unknown): string {
    let [value, result]: [unknown?, string?] = [];
    try {
      value = observed(run());
    } catch (thrown) {
      value = readable(thrown);
      if (!isRefusal(value)) return this.#onException(name, value);
    }
    try {
      result = resultLine(value, toSmallText);
    } catch (error) {
      if (!isRaftError(error, "RAFT_TOO_LARGE")) return this.#onException(name, error);
      return errorLine(error.code, "rejected", error.message);
    }
    if (result.length <= LARGE_RESULT) return result;
    const bytes = Buffer.byteLength(result);
    if (!this.#hasWarned)
      this.#machine.state.host?.logger.warn(
        `the command ${name} has returned ${sizeOf(bytes)}, which enters the log. If no caller needs that, return nothing, as in (state, row) => void state.rows.set(row.id, row)`,
      );
    this.#hasWarned = true;
    if (bytes <= MAX_TEXT_BYTES) return result;
    const text = `the result has ${bytes} bytes, but the maximum is ${MAX_TEXT_BYTES}`;
    return errorLine("RAFT_TOO_LARGE", "rejected", text);
  }

  #onException(name: string, thrown: unknown): string {
    const error = readable(thrown);
    if (this.#now >= (this.#loggedAt.get(name) ?? -Infinity) + LOG_PAUSE_MS) {
      this.#loggedAt.set(name, this.#now);
      this.#machine.state.host?.logger.error(
        `the command ${name} has a bug, and has had no effect. To refuse a command, throw a Refusal. It has thrown ${traceOf(error)}`,
      );
    }
    return errorLine("RAFT_APPLY_FAILED", "rejected", describeThrown(error));
  }

  /** Runs `upgrade`. Returns the entries of the switch, or none if it has thrown. */
  #upgrade(before: CommandInfo, maxBytes: number): Uint8Array[] {
    const { versions, header, state } = this.#machine;
    const next = versions.get(header.version + 1) as Version;
    const [{ upgrade, initial, version }, outline] = [next, outlineOf(next)];
    const draft = new Draft({ state: state.value }, this.#layer());
    try {
      draft.run((root) => {
        const holder = root as { state: object };
        const returned = observed(upgrade?.(holder.state as never, { ...before, version }));
        let value = upgraded(holder.state, header.fields, returned, initial);
        const missing = outline.fields.filter((name) => !Object.hasOwn(value, name));
        if (missing.length > 0 && !Object.isExtensible(value)) value = { ...value };
        for (const name of missing)
          putField(value, name, copyOf(name, Reflect.get(initial, name)), Infinity);
        holder.state = value;
      });
      const patch = patchLine(draft.finish() ?? [[]]);
      return entriesOf(["", `\t${JSON.stringify(outline)}`, patch], maxBytes);
    } catch (thrown) {
      const error = readable(thrown);
      this.failedUpgrade = privateText("RAFT_APPLY_FAILED", describeThrown(error));
      state.host?.logger.error(
        `upgrade has a bug, and has had no effect. It has thrown ${traceOf(error)}`,
      );
      return [];
    }
  }
}

/** Returns a run that logs this payload as it is. */
export function unchanged(payload: Uint8Array): Run {
  return { step: () => [payload], shrinks: () => true, end: () => undefined };
}

function isSuccess(result: string): boolean {
  return result[0] !== MARK.refusal && result[0] !== MARK.error;
}

function traceOf(error: unknown): string {
  return describeThrown((isError(error) && error.stack) || error);
}

/** Throws a `RangeError` if the patch is too long. */
function patchLine(patch: Patch): string {
  const line = `\t${JSON.stringify(patch)}`;
  if (3 * line.length > MAX_PATCH_BYTES && Buffer.byteLength(line) > MAX_PATCH_BYTES)
    throw new RangeError(`its changes have more than ${MAX_PATCH_BYTES} bytes`);
  return line;
}
