/**
 * Adds client sessions to a state machine whose leader runs the commands before it logs them.
 *
 * The table of sessions cannot skip such an entry as it skips a copy of an ordinary command, because later entries build on its writes. So
 * the leader decides: it runs a command only if no copy of it is applied or in flight. It logs any other one with an empty payload, and the
 * table answers that as usual. An entry that has run always takes effect, even if its session has expired in the meantime.
 */

import { decodeSessionCommand, encodeSessionCommand, withPayload } from "../codec/sessions.ts";
import type { NumberedCommand } from "../codec/sessions.ts";
import type { LogIndex, Term } from "../../core/types.ts";
import type { Run, Runner, RunPlace } from "../interfaces/hooks/runner.ts";

/** The commands of one session that this leader has logged, and not applied yet. */
interface InFlight {
  /** The highest `lowestOutstanding` among them. */
  lowest: number;
  lastIndex: LogIndex;
  readonly hasRun: Set<number>;
}

export class SessionRunner implements Runner {
  readonly #inner: Runner;
  readonly #isNew: (command: NumberedCommand) => boolean;
  readonly #inFlight = new Map<LogIndex, InFlight>();
  #term: Term = 0;

  /** `isNew` returns whether the table of sessions would execute a command now. */
  constructor(inner: Runner, isNew: (command: NumberedCommand) => boolean) {
    this.#inner = inner;
    this.#isNew = isNew;
  }

  get logsCommands(): boolean | undefined {
    return this.#inner.logsCommands;
  }

  hasRun(payload: Uint8Array): boolean {
    return this.#inner.hasRun(payload);
  }

  hasRoom(term: Term): boolean {
    return this.#inner.hasRoom(term);
  }

  begin(bytes: Uint8Array, place: RunPlace): Run {
    if (place.term !== this.#term) this.#inFlight.clear();
    this.#term = place.term;
    const command = decodeSessionCommand(bytes);
    if (command === undefined || !("payload" in command)) return logging(bytes);
    if (command.type === "plain") return wrapped(this.#inner.begin(command.payload, place), plain);
    if (this.logsCommands === true) return logging(bytes);
    const { sessionId, sequence, lowestOutstanding, payload } = command;
    const earlier = this.#inFlight.get(sessionId);
    const isCopy =
      earlier !== undefined && (sequence < earlier.lowest || earlier.hasRun.has(sequence));
    const runs = !isCopy && this.#isNew(command);
    const run = runs
      ? wrapped(this.#inner.begin(payload, place), (last) => withPayload(bytes, last))
      : logging(encodeSessionCommand({ ...command, payload: new Uint8Array(0) }));
    const end = (index: LogIndex | undefined): void => {
      run.end(index);
      if (index === undefined) return;
      const own = this.#inFlight.getOrInsertComputed(sessionId, () => ({
        lowest: 0,
        lastIndex: 0,
        hasRun: new Set(),
      }));
      own.lastIndex = index;
      if (!runs) return;
      own.lowest = Math.max(own.lowest, lowestOutstanding);
      own.hasRun.add(sequence);
    };
    return { step: run.step, shrinks: run.shrinks, end };
  }

  /** Must be called when the table of sessions has seen a command. */
  onAdmitted({ sessionId, sequence, payload }: NumberedCommand, index: LogIndex): void {
    const own = this.#inFlight.get(sessionId);
    if (own === undefined) return;
    if (index >= own.lastIndex) this.#inFlight.delete(sessionId);
    else if (payload.length > 0) own.hasRun.delete(sequence);
  }
}

function plain(payload: Uint8Array): Uint8Array {
  return encodeSessionCommand({ type: "plain", payload });
}

/** Only the last entry of a run belongs to the session of its command. */
function wrapped({ step, shrinks, end }: Run, wrapLast: (payload: Uint8Array) => Uint8Array): Run {
  const wrap = (entry: Uint8Array, at: number, { length }: readonly Uint8Array[]): Uint8Array =>
    at === length - 1 ? wrapLast(entry) : plain(entry);
  return { step: () => step()?.map(wrap), shrinks, end };
}

/** A full disk takes these entries, too, because a delete needs a session. */
function logging(entry: Uint8Array): Run {
  return { step: () => [entry], shrinks: () => true, end: () => undefined };
}
