/** All safety checks of a run. The first violation ends the run. */

import type { ApplicationChecks } from "./application-checks.ts";
import type { RaftState } from "../../../src/core/state.ts";
import type { NodeId } from "../../../src/core/types.ts";
import type { DurableChange, DurableState } from "../disk/durable-state.ts";
import type { Recorder } from "../engine/recorder.ts";
import type { TriggerEvent } from "../schedule/schedule.ts";
import type { Scheduler } from "../engine/scheduler.ts";
import type { ClientOperation, Violation } from "../engine/trace.ts";
import { checkStillDurable } from "./commit.ts";
import type { Excuses } from "./excuses.ts";
import { Ghost, type NodeView } from "./ghost.ts";
import { eventsOfAppend, eventsOfCommit } from "./member-events.ts";
import { checkWritten } from "./log-checks.ts";
import { MessageChecks } from "./messages.ts";
import { NodeObserver } from "./observer.ts";

export interface SafetyHooks {
  readonly onTrigger: (event: TriggerEvent, slot: number) => void;
  /** Whether a node has committed up to `index`. Called in the middle of a step. */
  readonly isCommittedAt: (slot: number, index: number) => boolean;
  /** Returns the id of a leader of a lower term than `term` that holds a leader lease, if there is one. */
  readonly leaderLeaseBefore: (term: number) => string | undefined;
  /** Returns the id of a member that holds a read lease and has not stored the entry at `index`, if there is one. */
  readonly holderWithout?: (index: number, term: number) => string | undefined;
}

interface SeenSnapshot {
  readonly view: NodeView;
  readonly index: number;
  readonly chunks: readonly Uint8Array[];
}

/** The checks of one cluster, with their memory of its whole history. */
interface ClusterChecks {
  readonly ghost: Ghost;
  readonly messages: MessageChecks;
  readonly application: ApplicationChecks<ClientOperation>;
}

/** A replaced cluster, with the calls of its clients at that time. */
interface FormerCluster extends ClusterChecks {
  readonly history: readonly ClientOperation[];
}

export class Safety {
  readonly excuses: Excuses;
  readonly #checks: (ghost: Ghost) => ApplicationChecks<ClientOperation>;
  #cluster: ClusterChecks;
  readonly #former: FormerCluster[] = [];
  /** Calls that ended before the current cluster began. */
  #past: ReadonlySet<ClientOperation> = new Set();
  readonly #scheduler: Scheduler;
  readonly #recorder: Recorder;
  readonly #hooks: SafetyHooks;
  /** Snapshots of this step that are not checked yet. */
  readonly #snapshots: SeenSnapshot[] = [];
  #violation: Violation | undefined;

  constructor(
    checks: (ghost: Ghost) => ApplicationChecks<ClientOperation>,
    scheduler: Scheduler,
    recorder: Recorder,
    excuses: Excuses,
    hooks: SafetyHooks,
  ) {
    this.#scheduler = scheduler;
    this.#recorder = recorder;
    this.excuses = excuses;
    this.#hooks = hooks;
    this.#checks = checks;
    this.#cluster = this.#newCluster();
  }

  get ghost(): Ghost {
    return this.#cluster.ghost;
  }

  get messages(): MessageChecks {
    return this.#cluster.messages;
  }

  get application(): ApplicationChecks<ClientOperation> {
    return this.#cluster.application;
  }

  /** A new cluster has replaced the current one. From now on the results of clients are checked against its log. */
  onNewCluster(history: readonly ClientOperation[]): void {
    this.afterStep();
    // Copied, because calls in flight never end for the former cluster.
    this.#former.push({ ...this.#cluster, history: history.map((call) => ({ ...call })) });
    this.#past = new Set(history.filter(({ outcome }) => outcome !== undefined));
    this.#cluster = this.#newCluster();
    this.excuses.record("new cluster");
  }

  #newCluster(): ClusterChecks {
    const ghost = new Ghost(
      (property, text, slot) => this.report(property, text, slot),
      () => this.#scheduler.nowUs,
      this.excuses,
    );
    ghost.onChecked = (guarantee) => this.#recorder.onChecked(guarantee);
    const messages = new MessageChecks(ghost);
    messages.hasCommitted = (view, index) => this.#hooks.isCommittedAt(view.slot, index);
    return { ghost, messages, application: this.#checks(ghost) };
  }

  get violation(): Violation | undefined {
    return this.#violation;
  }

  /** Reports a violation and ends the run. Only the first one counts. */
  report(property: string, text: string, node: number | undefined): void {
    if (this.#violation !== undefined) return;
    const { steps: step, nowUs: timeUs } = this.#scheduler;
    this.#violation = { property, text, node, step, timeUs };
    this.#recorder.onViolation(this.#violation);
    this.#scheduler.stop();
  }

  /** Creates the observer of a member that has just recovered. */
  observe(view: NodeView, state: Readonly<RaftState>): NodeObserver {
    this.ghost.add(view);
    const recorder = this.#recorder;
    return new NodeObserver(this.ghost, this.application, view, state, {
      onRole: (slot, now, before) => {
        recorder.onRole(slot, now);
        if (now.role === "leader") this.#hooks.onTrigger("becomes-leader", slot);
        else if (before === "leader") this.#hooks.onTrigger("steps-down", slot);
      },
      onAppend: (node, index, { log, configurations }) => {
        for (const event of eventsOfAppend(configurations, index))
          this.#hooks.onTrigger(event, node);
        if (!recorder.hasListener) return;
        const term = (at: number): number => log.tail[at - log.tailFirst]?.term ?? 0;
        const { lastIndex } = log;
        const first = { index, term: term(index) };
        recorder.emit({
          type: "append",
          node,
          first,
          last: { index: lastIndex, term: term(lastIndex) },
          lastIndex,
        });
      },
      onTruncate: (node, from) => {
        recorder.count("truncations");
        recorder.emit({ type: "truncate", node, from });
        this.#hooks.onTrigger("truncates", node);
      },
      onCommit: (node, { commitIndex: index, currentTerm: term, role, configurations }, before) => {
        this.application.onCommit();
        const holder = role === "leader" ? this.#hooks.leaderLeaseBefore(term) : undefined;
        if (holder !== undefined && !this.excuses.allow("wrongClock")) {
          const text = `${view.id} has committed entry ${index} in term ${term}, but ${holder} still holds a leader lease of an earlier term`;
          this.report("exclusive-leader-lease", text, node);
        }
        const reader = role === "leader" ? this.#hooks.holderWithout?.(index, term) : undefined;
        if (reader !== undefined && !this.excuses.allow("wrongClock"))
          this.report(
            "lease-holder-has-commits",
            `${reader} holds a read lease, but lacks entry ${index}`,
            node,
          );
        recorder.emit({ type: "commit", node, index, term });
        this.#hooks.onTrigger("commits", node);
        for (const event of eventsOfCommit(configurations, before, index))
          this.#hooks.onTrigger(event, node);
      },
      onConfigurationDropped: () => recorder.count("configurationsDropped"),
      onApply: (node, index) => recorder.emit({ type: "apply", node, index }),
    });
  }

  /** Ignores disks that belong to another cluster. */
  onDurable(durable: DurableState, { written, lostFrom }: DurableChange): void {
    const view = this.ghost.viewOn(durable);
    if (view === undefined) return;
    checkWritten(this.ghost, view, written);
    if (lostFrom !== undefined) checkStillDurable(this.ghost, view, lostFrom);
    const { hardState, lastIndex } = durable;
    this.#recorder.emit({
      type: "durable",
      node: view.slot,
      term: hardState.currentTerm,
      lastIndex,
    });
  }

  /** `commits-stay-durable`: after a removal is confirmed, the disk of the removed member is not needed. */
  onDestroyed(id: NodeId): void {
    const view = this.ghost.view(id);
    if (view !== undefined) checkStillDurable(this.ghost, view, 1);
  }

  onSnapshot(
    view: NodeView,
    what: "taken" | "installed" | "restored",
    index: number,
    chunks: readonly Uint8Array[],
  ): void {
    if (what === "taken") this.#recorder.count("snapshotsTaken");
    if (what === "installed") this.#recorder.count("snapshotsInstalled");
    this.#recorder.emit({ type: `snapshot-${what}`, node: view.slot, index });
    this.#snapshots.push({ view, index, chunks });
  }

  /** Called at the end of each step, when the golden log is up to date. */
  afterStep(): void {
    this.messages.afterStep();
    if (this.#snapshots.length === 0) return;
    for (const { view, index, chunks } of this.#snapshots.splice(0)) {
      this.application
        .checkSnapshot(view, index, chunks)
        .catch((error: unknown) => this.report("faithful-snapshots", String(error), view.slot));
    }
  }

  async checkEnd(history: readonly ClientOperation[], settled: readonly number[]): Promise<void> {
    for (const { application, history: known } of this.#former)
      if (this.#violation === undefined) await application.checkEnd(known, []);
    const own = history.filter((call) => !this.#past.has(call));
    if (this.#violation === undefined) await this.application.checkEnd(own, settled);
  }

  onInvoke(operation: ClientOperation): void {
    this.application.onInvoke(operation);
    this.#recorder.onInvoke(operation);
  }

  onReturn(operation: ClientOperation): void {
    this.#recorder.onReturn(operation);
    this.application.onReturn(operation);
  }
}
