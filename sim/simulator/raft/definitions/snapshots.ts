/** Restores the snapshots and backups of the members, and compares them with the model. */

import { isDeepStrictEqual } from "node:util";
import { decodeSessionCommand } from "../../../../src/raft/codec/sessions.ts";
import { restoreBackup } from "../../../../src/raft/node/backup-log.ts";
import { withClients } from "../../../../src/raft/server/with-clients.ts";
import { MARK } from "../../../../src/replicate/definition/commands.ts";
import type { AnyDefinition } from "../../../../src/replicate/definition/definition.ts";
import { hasMark } from "../../../../src/replicate/definition/entries.ts";
import { stateMachineOf } from "../../../../src/replicate/definition/json-state.ts";
import { Machine } from "../../../../src/replicate/definition/machine.ts";
import type { Backup } from "../../cluster/recovery.ts";
import type { Ghost } from "../../safety/ghost.ts";
import { inTurn } from "../../util/in-turn.ts";
import { Rng } from "../../util/random.ts";
import { withoutSessions } from "../metadata-machine.ts";
import { countOf, describeState } from "../program.ts";
import type { Context } from "./context.ts";

export class Snapshots {
  readonly #context: Context;
  readonly #definitionOf: (who: string) => AnyDefinition;
  /** The number of commands in the state after the log entries that have ended a batch. */
  readonly #counts = new Map<number, number>();

  constructor(context: Context, definitionOf: (who: string) => AnyDefinition) {
    this.#context = context;
    this.#definitionOf = definitionOf;
  }

  /** A member has `count` commands after the entry at `index`. */
  onApplied(index: number, count: number): void {
    this.#counts.set(index, count);
  }

  /** Restores a snapshot twice, and compares it with the model. Then a comparison must tell the two apart if one of them was edited. */
  async checkSnapshot(who: string, index: number, chunks: readonly Uint8Array[]): Promise<void> {
    const definition = this.#definitionOf(who);
    const [one, other] = [new Machine(definition), new Machine(definition)];
    const own = await withoutSessions(inTurn(chunks));
    for (const machine of [one, other]) await machine.restore(inTurn(own));
    if (one.header.version === 0) return;
    if (isPart(this.#context.ghost, index)) this.#context.world.count("snapshotsBetweenParts");
    const [state, place] = [one.state.value, `the snapshot of ${who} at ${index}`];
    this.#context.model.checkState("faithful-snapshots", place, state, one.version);
    if ((this.#counts.get(index) ?? countOf(state)) !== countOf(state))
      this.#context.report(
        "faithful-snapshots",
        `${place} has ${countOf(state)} commands, expected ${this.#counts.get(index)}`,
      );
    const rng = new Rng(index, "edit");
    const edit = rng.pick(["replace", "put", "remove", "touch"] as const);
    this.#context.program.edit(
      state,
      { ...this.#context.program.callOf(index).input, edit },
      rng,
      0,
    );
    const [before, after] = [await recordsOf(other), await recordsOf(one)];
    // For Node, two invalid dates can differ.
    const differs =
      !isDeepStrictEqual(state, other.state.value) &&
      describeState(state) !== describeState(other.state.value);
    if (before === after && differs)
      this.#context.report("divergence-found", `no comparison would notice a ${edit} in ${place}`);
    this.#context.ghost.onChecked("compared");
  }

  async checkBackup(who: string, { captured, chunks }: Backup): Promise<void> {
    const restored = stateMachineOf(this.#definitionOf(who));
    const { stateMachine } = withClients(restored);
    await restoreBackup(stateMachine, { ...captured, chunks: inTurn(chunks) });
    const { state, version, header } = restored.machine;
    const count = countOf(state.value);
    if (header.version > 0)
      this.#context.model.checkState("safe-recovery", who, state.value, version);
    for (const [index, least] of this.#counts)
      if (index <= captured.index && count < least)
        this.#context.report(
          "safe-recovery",
          `${who} has ${count} commands, expected at least ${least}`,
        );
  }
}

async function recordsOf(machine: Machine): Promise<string> {
  let text = "";
  for await (const page of machine.records()) text += page.join();
  return text;
}

/** Whether the committed entry at this index is a part of a run, and not its last one. */
function isPart({ golden }: Ghost, index: number): boolean {
  const entry = golden.at(index)?.entry;
  const command = entry?.kind === "command" ? decodeSessionCommand(entry.payload) : undefined;
  return command?.type === "plain" && hasMark(command.payload, MARK.part);
}
