/**
 * The snapshots of a node. `taker.ts` takes them, `incoming.ts` receives them, `outgoing.ts` sends them, and `stored.ts` follows each through
 * its stages in the storage. The core decides which snapshot is current. A member that has lost its state requests a snapshot without the core.
 */

import type { Entry, LogIndex, SnapshotMeta } from "../../../core/types.ts";
import type { RepairRequest, SnapshotMessage, StateRequest } from "../../interfaces/transport.ts";
import { snapshotChannel } from "../../util/diagnostics-channels.ts";
import type { Settings } from "../options.ts";
import type { SnapshotHost } from "./host.ts";
import { Incoming } from "./incoming.ts";
import { Outgoing } from "./outgoing.ts";
import { StoredSnapshots } from "./stored.ts";
import { SnapshotTaker } from "./taker.ts";
import type { Handlers, Part } from "../../cluster/part.ts";
import type { InstallSnapshot } from "../../../core/message.ts";

export class Snapshots implements Part {
  readonly moment = "after sending";
  readonly messages: Handlers<SnapshotMessage | InstallSnapshot> = {
    SnapshotChunk: (chunk) => {
      this.#node.onProgress(chunk.from);
      this.incoming.onChunk(chunk);
    },
    SnapshotChunkResponse: (response) => this.outgoing.onChunkResponse(response),
    StateRequest: (request) => this.#onStateRequest(request),
    RepairRequest: (request) => this.#onStateRequest(request),
    // Only this member's `SnapshotReceiver` creates these, after the last chunk.
    InstallSnapshot: () => undefined,
  };
  readonly taker: SnapshotTaker;
  readonly stored: StoredSnapshots;
  readonly incoming: Incoming;
  readonly outgoing: Outgoing;
  /** The last applied entry. */
  applied: Pick<Entry, "index" | "time"> = { index: 0, time: 0 };
  readonly #settings: Settings;
  readonly #node: SnapshotHost;

  constructor(settings: Settings, node: SnapshotHost, { id }: SnapshotMeta) {
    this.#settings = settings;
    this.#node = node;
    this.taker = new SnapshotTaker(settings, node);
    this.stored = new StoredSnapshots(settings, node, id);
    this.incoming = new Incoming(settings, node, this.stored);
    this.outgoing = new Outgoing(settings, node, this);
  }

  get waitingFor(): string | undefined {
    return this.incoming.lostState.waitingFor;
  }

  /** Whether `settle` and `onIdle` have work. */
  get isBusy(): boolean {
    return this.outgoing.isBusy || this.incoming.receiver.isBusy || this.stored.hasOthers;
  }

  /** Makes a snapshot due, whatever the policy says. */
  force(): void {
    this.taker.isForced = true;
  }

  /** Saves a snapshot that includes `index` before a stop. Call it after each turn, until it returns `"saved"` or `"refused"`. */
  saveLast(index: LogIndex): "due" | "saving" | "saved" | "refused" {
    const { taker } = this;
    if (this.#node.state.snapshot.lastIncluded.index >= index)
      return this.stored.isSaved(index) ? "saved" : "saving";
    if (taker.activity !== undefined) return taker.activity;
    if (!taker.isForced) this.#node.report({ type: "tick" });
    this.force();
    return "due";
  }

  onIdle(): void {
    this.outgoing.onIdle();
  }

  /** Abandons the snapshot in progress and all outgoing transfers, because the state is about to be replaced. */
  onReplacing(): void {
    this.taker.onReplacing();
    // Their captured states end now.
    this.outgoing.endAll();
  }

  onRepairEnded(): void {
    this.stored.onRepairEnded();
    // Otherwise, a restart would bring back the former state from its snapshot.
    this.force();
  }

  onRestored(index: LogIndex, time: number): void {
    this.stored.pinned = {};
    this.applied = { index, time };
    this.taker.onRestored(index);
    this.#publish("restored", index);
  }

  /** Takes a snapshot if one is due. Call it after each `apply`, before the next one. */
  onApplied(entries: readonly Entry[]): void {
    this.applied = entries.at(-1) ?? this.applied;
    this.taker.onApplied(entries);
    if (entries.length > 0) this.#takeIfDue();
  }

  /** Ends transfers that the core no longer needs, and drops unused snapshots. Call it after the effects of a turn have begun. */
  settle(): void {
    this.outgoing.settle();
    this.incoming.settle();
    this.stored.dropUnused((id) => this.incoming.receiver.forget(id));
  }

  /** Takes a snapshot if one is due because time has passed or space is low. */
  onTurn(): void {
    const { isMachineIdle, parts, state } = this.#node;
    if (!isMachineIdle || this.applied.index < state.snapshot.lastIncluded.index) return;
    if (parts.space.isMeasured || this.taker.isForced || this.#settings.hooks.supervised)
      this.#takeIfDue();
  }

  stop(): void {
    this.taker.stop();
    this.incoming.lostState.stop();
    this.incoming.receiver.stop();
    this.outgoing.endAll();
  }

  #onStateRequest(request: StateRequest | RepairRequest): void {
    // A member that is being repaired has not lost its state, so this one must keep waiting and voting.
    if (request.hasState !== true) this.incoming.lostState.onRequest(request.from);
    this.outgoing.onStateRequest(request);
    this.#node.wantTurn();
  }

  #takeIfDue(): void {
    const node = this.#node;
    const taking = this.taker.takeIfDue(this.applied, node.applier.index, (cut) =>
      this.outgoing.keepFor(cut),
    );
    if (taking === undefined) return;
    const reported = taking.then((input) => {
      if (input === undefined) return node.wantTurn();
      this.stored.onStaged(input.id);
      this.#publish("taken", input.index);
      node.report(input);
    });
    node.track(reported.catch(node.haltOn));
  }

  #publish(type: "taken" | "restored", index: LogIndex): void {
    if (!snapshotChannel.hasSubscribers) return;
    snapshotChannel.publish({ member: this.#settings.name, type, index });
  }
}
