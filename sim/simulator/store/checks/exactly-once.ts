/**
 * `applied-once`: a command takes effect once, even if the log contains several copies of it, and all copies have the same result.
 * The check uses only the results of the nodes, not the model: a copy was executed if its result contains its own
 * index.
 */

import type { LogIndex } from "../../../../src/core/types.ts";
import type { AppliedCommand } from "../../../../src/raft/interfaces/state-machine.ts";
import type { Ghost, NodeView } from "../../safety/ghost.ts";
import { deepEqual } from "../../util/deep-equal.ts";
import { readingOf, textsWrittenBy } from "../model/decoded-commands.ts";
import type { KeyOperation } from "../clients/operation.ts";

/** A decoded command in the log. */
interface Copy {
  /** Identifies the client's command. All copies of a command have the same name. */
  readonly name: string | undefined;
  /** The names of all commands in a shared entry. */
  readonly shared?: readonly string[];
  /** The texts that the command writes. Each text is requested only once. */
  readonly texts: readonly string[];
}

interface Executed {
  readonly index: LogIndex;
  readonly answer: unknown;
}

export class OnceChecks {
  readonly #ghost: Ghost;
  readonly #hasUniqueTexts: boolean;
  /** By index. */
  readonly #copies: (Copy | undefined)[] = [];
  readonly #executed = new Map<string, Executed>();
  readonly #written = new Map<string, LogIndex>();

  /** `hasUniqueTexts`: whether each text is written by only one operation. */
  constructor(ghost: Ghost, hasUniqueTexts: boolean) {
    this.#ghost = ghost;
    this.#hasUniqueTexts = hasUniqueTexts;
  }

  /** Checks the result of a committed command that a node has applied. */
  onApplied(view: NodeView, command: AppliedCommand, answer: unknown): void {
    const { index } = command;
    const copy = (this.#copies[index] ??= copyIn(command.payload));
    if (copy.shared === undefined) return this.#onCopy(view, copy, index, answer);
    const { result } = answer as { result?: { results?: readonly unknown[] } };
    for (const [at, own] of result?.results?.entries() ?? []) {
      const part = { name: copy.shared[at], texts: [] };
      this.#onCopy(view, part, index, { ...(answer as object), result: own });
    }
  }

  #onCopy(view: NodeView, copy: Copy, index: LogIndex, answer: unknown): void {
    const executedAt = indexIn(answer);
    if (copy.name === undefined || executedAt === undefined) return;
    const first = this.#executed.get(copy.name);
    if (first === undefined && executedAt === index) {
      this.#executed.set(copy.name, { index, answer });
      this.#onExecuted(view, copy, index);
    } else if (first === undefined || executedAt !== first.index) {
      const text = `returned index ${executedAt} for ${copy.name}, which was first executed at ${first?.index ?? "no index"}`;
      this.#report(view, text);
    } else if (!deepEqual(answer, first.answer)) {
      const text = `returned ${JSON.stringify(answer)} for a copy of ${copy.name}, but ${JSON.stringify(first.answer)} for the first`;
      this.#report(view, text);
    }
  }

  /** Checks the index of a write that was reported to a client. */
  onReply({ id, client }: KeyOperation, index: LogIndex): void {
    const name = this.#copies[index]?.name;
    const first = name === undefined ? undefined : this.#executed.get(name);
    if (first === undefined || first.index === index) return;
    this.#ghost.report(
      "applied-once",
      `operation ${id} of client ${client + 1} returned index ${index} of a copy, but was executed at ${first.index}`,
      undefined,
    );
  }

  /**
   * Also finds a write that was executed twice under different sessions or sequence numbers, because a client wrongly
   * repeated it.
   */
  #onExecuted(view: NodeView, { texts }: Copy, index: LogIndex): void {
    if (!this.#hasUniqueTexts) return;
    for (const text of texts) {
      const before = this.#written.get(text);
      if (before === undefined) this.#written.set(text, index);
      else this.#report(view, `executed the write of ${text} again at ${index}, after ${before}`);
    }
  }

  #report(view: NodeView, text: string): void {
    this.#ghost.report("applied-once", `${view.id} ${text}`, view.slot);
  }
}

function copyIn(payload: Uint8Array): Copy {
  const { sessionCommand, command, hostile } = readingOf(payload);
  if (sessionCommand?.type !== "command") return { name: undefined, texts: [] };
  const { sequence, sessionId, sessionKey, count } = sessionCommand;
  const nameAt = (at: number): string =>
    `command ${sequence + at} of session ${sessionId} with key ${sessionKey}`;
  if (count === undefined)
    return { name: nameAt(0), texts: hostile === undefined ? textsWrittenBy(command) : [] };
  const shared = Array.from({ length: count }, (_, at) => nameAt(at));
  return { name: undefined, shared, texts: [] };
}

/** Returns the index at which the command with this result was executed, or `undefined` if it was not executed. */
export function indexIn(answer: unknown): LogIndex | undefined {
  if (typeof answer !== "object" || answer === null) return undefined;
  if (!("type" in answer) || answer.type !== "applied" || !("index" in answer)) return undefined;
  // The effects of a command have had a conflict, so it counts as not executed.
  if ("result" in answer && deepEqual(answer.result, { status: "again" })) return undefined;
  return typeof answer.index === "number" ? answer.index : undefined;
}
