/**
 * Decides as the leader which indexes the cluster must add, build and drop. Members announce the indexes of their code in their handshakes,
 * so a build can begin with the first member of a deployment.
 *
 * An index is only dropped when no code that has declared it can come into force again. Otherwise old and new leaders would drop and rebuild
 * it in turns.
 */

import { pack, unpackChecked } from "../../../raft/codec/rules.ts";
import type { LedCluster } from "../../../raft/interfaces/state-machine.ts";
import { encodeSessionCommand } from "../../../raft/protocol/sessions.ts";
import type { ClientHost, Rewriter } from "../../../raft/server/server.ts";
import { throwIfInvalid } from "../../../raft/util/check-options.ts";
import { encodeCommand } from "../../protocol/commands.ts";
import type { StoreCommand } from "../../protocol/commands.ts";
import { attempt } from "../../protocol/error-fields.ts";
import { declarationsRule, describeIndex, isSameIndex, labelOf } from "../../protocol/indexes.ts";
import type { IndexDeclaration } from "../../protocol/indexes.ts";
import { indexesOf } from "../../protocol/machines.ts";
import type { Machine } from "../../protocol/machines.ts";
import { indexIn } from "../../state/indexes.ts";
import type { Index, Indexes } from "../../state/indexes.ts";
import type { VersionsInForce } from "../../state/machine-versions.ts";

/** Maximum size in bytes of the text that lists a member's indexes. The text must fit into a handshake, and the list into a query. */
const MAX_LABEL_BYTES = 10_000;

interface State {
  readonly indexes: Pick<Indexes, "all">;
  readonly versions: VersionsInForce;
}

export class IndexSteps {
  /** The text with which this member announces its indexes, after its versions. Empty if it has none. */
  readonly label: string;
  readonly #machines: readonly Machine[];
  readonly #own: readonly IndexDeclaration[];
  readonly #state: State;
  /** The indexes in the labels that the members had at the last call. */
  #announced = new Map<string, readonly IndexDeclaration[]>();
  /** The last line that was logged about each index, by its id. */
  #logged = new Map<string, string | undefined>();
  #steps = 0;
  #hadTurn = false;

  /** Throws `RAFT_INVALID_OPTION`. */
  constructor(machines: readonly Machine[], state: State) {
    this.#machines = machines;
    this.#own = machines.flatMap(indexesOf);
    this.#state = state;
    // The name of a field must not look like the version of a machine.
    const text = JSON.stringify(pack(declarationsRule, this.#own)).replaceAll("=", "\\u003d");
    // A handshake escapes the text once more.
    const bytes = Buffer.byteLength(JSON.stringify(text));
    if (bytes > MAX_LABEL_BYTES)
      throwIfInvalid([
        `the indexes of all machines must have at most ${MAX_LABEL_BYTES} bytes in their names and fields, not ${bytes}`,
      ]);
    this.label = this.#own.length === 0 ? "" : `,${text}`;
  }

  /** Returns the next command for indexes, or the `other` one that is due. They take turns, because either kind can be due each time. */
  commandDue(cluster: LedCluster, other: StoreCommand | undefined): StoreCommand | undefined {
    const mustYield = this.#hadTurn && other !== undefined;
    const own = mustYield ? undefined : (this.#declarationDue(cluster) ?? this.#stepDue(cluster));
    this.#hadTurn = own !== undefined;
    return own ?? other;
  }

  #declarationDue({ voters, logger }: LedCluster): StoreCommand | undefined {
    const { indexes, versions } = this.#state;
    const isNew = (declared: IndexDeclaration): boolean =>
      declared.version >= versions.of(declared.machine) &&
      declared.version > (indexIn(indexes.all, declared)?.version ?? -1);
    this.#announced = new Map(
      voters?.memberLabels.map((label) => [label, this.#announced.get(label) ?? indexesIn(label)]),
    );
    const others = [...this.#announced.values()]
      .map((all) => all.filter(isNew))
      .find((all) => all.length > 0);
    const isMarkedWrongly = (index: Index): boolean => index.isUnused === this.#declares(index);
    if (others !== undefined || this.#own.some(isNew) || indexes.all.some(isMarkedWrongly))
      return { type: "declare-indexes", own: this.#own, others: others ?? [] };
    this.#log(logger);
    return undefined;
  }

  /** Returns the next step of a build or a drop, if there is one. The indexes take turns. */
  #stepDue({ voters }: LedCluster): StoreCommand | undefined {
    const isAlone = voters?.memberLabels.length === 1;
    const steps = this.#state.indexes.all.flatMap((index): StoreCommand[] => {
      if (this.#mustDrop(index, isAlone)) return [{ type: "drop-index", id: index.id }];
      return index.state === "building" ? [{ type: "build-index", id: index.id }] : [];
    });
    return steps[(this.#steps += 1) % steps.length];
  }

  /**
   * Returns a rewriter that declares the own indexes before the first command of a client in each term, and then passes this command to `next`.
   * So the index of an empty table is complete before its first write.
   */
  rewriter(host: ClientHost<never>, next: readonly Rewriter[]): Rewriter {
    let term: number | undefined;
    let refusedIn: number | undefined;
    const failed = (): void => {
      term = undefined;
      refusedIn = host.state.currentTerm;
    };
    const handler = { completed: () => undefined, failed };
    // A follower's declaration would be refused each time, and could leave no room for the command that must get the redirect.
    // Without a leader, commands wait for the election. But a member that is cut off never gets further than asking for pre-votes.
    const mayLead = (): boolean => {
      const { role, leader, currentTerm } = host.state;
      if (host.isLeader || role === "candidate") return true;
      return leader === undefined && refusedIn !== currentTerm;
    };
    return {
      wants: () => this.#own.length > 0 && term !== host.state.currentTerm && mayLead(),
      add: (command) => {
        term = host.state.currentTerm;
        const payload = encodeCommand({ type: "declare-indexes", own: this.#own, others: [] });
        host.submitEncoded(encodeSessionCommand({ type: "plain", payload }), handler, 0);
        const rewriter = next.find((each) => each.wants(command.bytes));
        if (rewriter === undefined) host.submitEncoded(command.bytes, command.handler, command.id);
        else rewriter.add(command);
      },
    };
  }

  /** Describes the indexes that are not ready or not in use, for the status of the leader. */
  describe(): string {
    const remarks = this.#state.indexes.all.flatMap((index) => this.#remarkOn(index) ?? []);
    return remarks.length === 0 ? "" : `reports that ${remarks.join("; ")}`;
  }

  /** An index is not worth a warning in the middle of its deployment, or if the application has removed its whole machine. */
  #remarkOn(index: Index): string | undefined {
    const isExpected = (): boolean =>
      !this.#machines.some(({ name }) => name === index.machine) ||
      [...this.#announced.values()].some((all) => all.some((each) => isSameIndex(each, index)));
    return describeIndex({ ...index, isUnused: index.isUnused && !isExpected() });
  }

  #declares(index: Index): boolean {
    return this.#own.some((own) => isSameIndex(own, index));
  }

  #mustDrop(index: Index, isAlone: boolean): boolean {
    if (index.state === "dropping") return true;
    const inForce = this.#state.versions.of(index.machine);
    const isInForce = ({ name, version = 0 }: Machine) =>
      name === index.machine && version === inForce;
    return index.isUnused && this.#machines.some(isInForce) && (isAlone || inForce > index.version);
  }

  #log(logger: LedCluster["logger"]): void {
    const former = this.#logged;
    this.#logged = new Map();
    for (const index of this.#state.indexes.all) {
      const isBuilding = index.state === "building";
      const line = isBuilding ? `builds the index ${labelOf(index)}` : this.#remarkOn(index);
      this.#logged.set(index.id, line);
      if (line === former.get(index.id)) continue;
      const isNormal = line === undefined || isBuilding || index.state === "dropping";
      logger?.[isNormal ? "info" : "warn"](line ?? `the index ${labelOf(index)} is ready`);
    }
  }
}

/** Returns the indexes in the label of a member. Ignores a form that it does not know. */
function indexesIn(label: string): readonly IndexDeclaration[] {
  const at = label.indexOf(",[");
  if (at === -1) return [];
  return (
    attempt(() => unpackChecked(declarationsRule, "label", JSON.parse(label.slice(at + 1)))) ?? []
  );
}
