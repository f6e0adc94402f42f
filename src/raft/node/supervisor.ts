/**
 * Appends the entries of a `Supervised` state machine on the leader: its decisions, and what its `Runner` makes of the queued commands. It
 * works on one run at a time, and the other commands wait in their order until there is room.
 */

import { assert } from "../../core/assert.ts";
import { clusterTimeNow } from "../../core/cluster-time.ts";
import type { Raft } from "../../core/raft.ts";
import type { Leadership } from "../../core/state.ts";
import type { Term } from "../../core/types.ts";
import type { RaftError } from "../errors.ts";
import type { Run, Runner } from "../interfaces/hooks/runner.ts";
import type { Supervised } from "../interfaces/hooks/supervised.ts";
import type { DefinitionStatus } from "../interfaces/members.ts";
import type { Members } from "../cluster/peer-addresses.ts";
import type { Snapshots } from "./snapshots/snapshots.ts";
import type { Settings } from "./options.ts";
import { refusalError, type Proposals } from "./proposals.ts";
import type { Parts } from "../cluster/parts.ts";

interface SupervisedNode<Result> {
  readonly raft: Raft;
  readonly members: Members;
  readonly parts: Parts;
  readonly proposals: Proposals<Result>;
  readonly snapshots: Snapshots;
  readonly availability: { readonly error: RaftError | undefined };
  wantTurn(): void;
}

/** A run whose last entry is not in the log yet. */
interface OpenRun {
  readonly run: Run;
  readonly term: Term;
  /** The size in bytes of its command, or `undefined` for a decision. */
  readonly commandBytes: number | undefined;
  /** The entries that are left. `undefined` while its commands run. */
  entries: Uint8Array[] | undefined;
}

/** Time in milliseconds after which the commands pause until the next turn, so that their entries and the heartbeats leave. */
const TURN_MS = 8;

/** More parts of a run wait for the commit of these. One huge write would get one segment, which only later entries could free. */
const PARTS_IN_FLIGHT = 2;

/** Room in bytes for what an entry has besides its piece of a run. */
const HEAD_BYTES = 64;

export class Supervisor<Result> {
  /** Whether commands or a decision wait for an entry to be applied. */
  isWaiting = false;
  readonly #settings: Settings;
  readonly #machine: Supervised;
  readonly #runner: Runner;
  readonly #node: SupervisedNode<Result>;
  #open: OpenRun | undefined;
  /** The last decision that this member has appended. */
  #decided = { term: 0, index: 0 };
  #decideAt = 0;

  constructor(settings: Settings, machine: Supervised, node: SupervisedNode<Result>) {
    const { load, clock, logger, storage, hooks } = settings;
    const { state } = node.raft;
    this.#settings = settings;
    this.#machine = machine;
    this.#runner = hooks.runner as Runner;
    this.#node = node;
    machine.start({
      id: settings.raft.id,
      load,
      clock,
      logger,
      watermark: storage.watermark?.(),
      logAtStart: { index: state.log.lastIndex, term: state.currentTerm },
      savedIndex: () => node.snapshots.stored.savedIndex,
      leader: () => state.leader,
      compare: (index) => node.parts.verifier.cover(index),
    });
  }

  get needsOperator(): boolean {
    return this.#machine.needsOperator;
  }

  get status(): DefinitionStatus {
    return this.#machine.status;
  }

  /** Makes the next decision due, because another member has sent news. */
  decideSoon(): void {
    this.#decideAt = -Infinity;
  }

  /** Must be called before the core gets the inputs of a turn, so that it knows how long a leader may be silent. */
  onTurn(now: number): void {
    this.#machine.onTurn(now);
    this.#settings.load.graceMs = this.#machine.graceMs;
  }

  /** Appends what is due. Returns whether this member leads, and so has taken care of the queued commands. */
  lead(now: number, mayRun: boolean): boolean {
    const { raft, proposals, availability } = this.#node;
    const { leadership, currentTerm, lastApplied } = raft.state;
    const refusal = leadership?.transfer && refusalError("transferring", undefined);
    if (this.#open && (!leadership || refusal || !mayRun || this.#open.term !== currentTerm))
      this.#abandon(this.#open, refusal ?? refusalError("not leader", undefined));
    this.isWaiting = false;
    if (leadership === undefined) return false;
    const error = refusal ?? availability.error;
    if (error !== undefined) proposals.failQueued(error);
    // The commands must see all that earlier leaders have committed.
    if (!mayRun || lastApplied < leadership.firstIndex) this.isWaiting = true;
    else if (refusal === undefined) this.#work(now, leadership);
    return true;
  }

  #work(now: number, leadership: Leadership): void {
    const { clock, raft, bounds } = this.#settings;
    const endsAt = clock.now() + TURN_MS;
    for (;;) {
      const window = this.#open?.entries ? PARTS_IN_FLIGHT * bounds.partBytes : Infinity;
      this.isWaiting = leadership.uncommittedBytes >= Math.min(window, raft.maxUncommittedBytes);
      const open = this.isWaiting ? undefined : (this.#open ??= this.#begin(now, leadership));
      if (open === undefined) return;
      if (open.entries === undefined) this.#step(open);
      if (open.entries !== undefined) this.#append(open, open.entries, now);
      if (clock.now() >= endsAt) return this.#node.wantTurn();
    }
  }

  /** Begins the run of a decision if one is due, or else that of the next command. */
  #begin(now: number, leadership: Leadership): OpenRun | undefined {
    const { raft, members, parts, proposals } = this.#node;
    const { currentTerm: term, lastApplied, log, options } = raft.state;
    const { hooks, bounds, limits } = this.#settings;
    this.isWaiting = this.#decided.term === term && this.#decided.index > lastApplied;
    if (this.isWaiting) return undefined;
    let payload: Uint8Array | undefined;
    if (now >= this.#decideAt || this.#machine.holdsCommands(term)) {
      this.#decideAt = now + options.heartbeatIntervalMs;
      const time = clusterTimeNow(raft.state, leadership);
      const cluster = { term, time, formatVersion: members.formatVersionOfAll(raft.state) };
      const led = parts.announcements.membersOf(leadership);
      const decision = led && this.#machine.decide(cluster, led);
      payload = decision && (hooks.admission?.encodeCommand?.(decision, true) ?? decision);
    }
    const isDecision = payload !== undefined;
    if (!isDecision && proposals.hasQueued) {
      this.isWaiting = this.#machine.holdsCommands(term) || !this.#runner.hasRoom(term);
      if (!this.isWaiting) payload = proposals.takeNext();
    }
    if (payload === undefined) return undefined;
    const maxBytes = Math.max(
      HEAD_BYTES,
      Math.min(bounds.partBytes, limits.maxCommandBytes - HEAD_BYTES),
    );
    const place = {
      index: log.lastIndex + 1,
      term,
      time: clusterTimeNow(raft.state, leadership),
      maxBytes,
    };
    const commandBytes = isDecision ? undefined : payload.length;
    return { run: this.#runner.begin(payload, place), term, commandBytes, entries: undefined };
  }

  #step(open: OpenRun): void {
    const { run, commandBytes } = open;
    const entries = run.step();
    if (entries === undefined) return;
    const bytes = entries.reduce((sum, { length }) => sum + length, 0);
    const refusal =
      commandBytes === undefined
        ? undefined
        : this.#node.parts.space.refusalOfRun(bytes, commandBytes, run);
    if (refusal !== undefined || entries.length === 0) this.#abandon(open, refusal);
    else open.entries = entries.toReversed();
  }

  #append({ run, term, commandBytes }: OpenRun, entries: Uint8Array[], now: number): void {
    const { raft, proposals } = this.#node;
    const index = raft.state.log.lastIndex + 1;
    raft.step(now, { type: "propose", commands: entries.splice(-1) });
    assert(raft.state.log.lastIndex === index, "the core appends each entry of a run");
    if (entries.length > 0) return;
    this.#open = undefined;
    run.end(index);
    if (commandBytes === undefined) this.#decided = { term, index };
    else proposals.onAppended({ term, index });
  }

  /** Drops a run, which then has no effect. Its command fails with `error`. */
  #abandon({ run, commandBytes }: OpenRun, error: RaftError | undefined): void {
    this.#open = undefined;
    run.end(undefined);
    if (commandBytes !== undefined && error !== undefined) this.#node.proposals.failTaken(error);
  }
}
