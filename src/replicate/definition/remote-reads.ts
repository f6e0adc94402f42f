/** Answers the reads and the watches of clients in other processes; see `exact-query.ts`. */

import { rejection } from "../../raft/errors.ts";
import { Wait } from "../../raft/interfaces/waiting.ts";
import { digestOf } from "../../raft/codec/exact-query.ts";
import { onAbort } from "../../raft/util/scope.ts";
import { describeThrown } from "./commands.ts";
import type { Machine } from "./machine.ts";
import { toSmallText } from "../../raft/codec/sizes.ts";
import { fromText, toText } from "../../raft/codec/values.ts";
import { Watch, Watches, type Select } from "./watches.ts";
import type { MachineHost } from "../../raft/interfaces/hooks/supervised.ts";

export class RemoteReads {
  readonly #machine: Machine;
  readonly #ask: (query: unknown) => unknown;
  #watches: Watches | undefined;

  /** `ask` is the method `query` of the state machine. */
  constructor(machine: Machine, ask: (query: unknown) => unknown) {
    this.#machine = machine;
    this.#ask = ask;
  }

  /** Implements `Serving.exactQueries`. */
  queryFor(text: string, seen: string | undefined, parse: (query: unknown) => unknown): unknown {
    let given: unknown;
    try {
      given = fromText(text, "new");
    } catch (cause) {
      throw rejection("RAFT_INVALID_COMMAND", `the query is invalid: ${describeThrown(cause)}`);
    }
    const asked = parse(given);
    return seen === undefined ? () => this.#answerTo(asked) : () => this.#waitFor(asked, seen);
  }

  #answerTo(asked: unknown): string | Wait {
    const answer = this.#machine.answerTo(asked);
    return answer instanceof Wait ? answer : toSmallText("answer", answer);
  }

  /** The first look is left to the loop as well, or a state that changes all the time would never let it rest. */
  #waitFor(asked: unknown, seen: string): Wait {
    const machine = this.#machine;
    const { clock } = machine.state.host as MachineHost;
    const watches = (this.#watches ??= new Watches(machine, clock, this.#poll));
    let changed = "";
    // A watch keeps only the digest while it waits, because answers can be large.
    const watch = new Watch(machine, () => {
      const answer = this.#answerTo(asked);
      if (answer instanceof Wait) return (answer.cancel(), seen);
      const digest = digestOf(answer);
      if (digest !== seen) changed = answer;
      return digest;
    });
    watch.seen = toText("answer", seen);
    const wait = new Wait(() => watches.forget(watch));
    watches.add(watch, (failing) => wait.wake(() => (failing ? this.#ask(failing) : changed)));
    return wait;
  }

  /** The loop needs no read of the node, because the node delivers each answer only if it may. */
  readonly #poll = async (query: Select, signal: AbortSignal): Promise<void> => {
    while (!signal.aborted) {
      const wait = this.#ask(query);
      if (!(wait instanceof Wait)) return;
      const { promise, resolve } = Promise.withResolvers<unknown>();
      const stop = onAbort(signal, () => resolve(wait.cancel()));
      wait.listen(resolve);
      await promise.finally(stop);
    }
  };
}
