/**
 * Checks of appended entries. `log-matching`: logs match. `leader-append-only`: a leader only appends to its log. `log-without-gaps`: a log has no gaps. Each entry
 * is compared with all that were ever appended on any node, so that two logs that diverge are found long before they
 * commit.
 */

import type { RaftState } from "../../../src/core/state.ts";
import type { Entry } from "../../../src/core/types.ts";
import { checkConfigurationChange } from "./configuration.ts";
import { idText, sameEntry, type Ghost, type NodeView } from "./ghost.ts";
import type { LogChange, LogMirror } from "./log-mirror.ts";

/**
 * Checks what a node has changed in its log in a turn. `wasLeader`: it was already the leader of this term before the
 * turn.
 */
export function checkLogChange(
  ghost: Ghost,
  view: NodeView,
  state: Readonly<RaftState>,
  mirror: LogMirror,
  change: LogChange,
  wasLeader: boolean,
): void {
  if (wasLeader && change.truncatedFrom !== undefined) {
    ghost.report(
      "leader-append-only",
      `${view.id} leads term ${state.currentTerm} and truncated its own log from ${change.truncatedFrom} on`,
      view.slot,
    );
  }
  for (const entry of change.appended) {
    const previousTerm = mirror.termAt(entry.index - 1);
    if (previousTerm === undefined) {
      ghost.report(
        "log-without-gaps",
        `${view.id} has entry ${idText(entry)} but not the one before it`,
        view.slot,
      );
      return;
    }
    if (entry.kind === "configuration" && ghost.entry(entry) === undefined)
      checkConfigurationChange(ghost, view, state, mirror, entry);
    checkEntry(ghost, view, entry, previousTerm);
  }
}

/** Checks entries that were written to a disk. `one-cluster`: a disk has entries of a single cluster. */
export function checkWritten(ghost: Ghost, view: NodeView, written: readonly Entry[]): void {
  const { clusters } = view.durable;
  if (clusters.size > 1) {
    const text = `the disk of ${view.id} has entries of the clusters ${[...clusters].join(" and ")}`;
    ghost.report("one-cluster", text, view.slot);
  }
  for (const entry of written) {
    const previousTerm = view.durable.termAt(entry.index - 1);
    if (previousTerm === undefined) {
      if (entry.index <= view.durable.snapshotIndex + 1) continue;
      ghost.report(
        "log-without-gaps",
        `the disk of ${view.id} has entry ${idText(entry)} but not the one before it`,
        view.slot,
      );
      return;
    }
    checkEntry(ghost, view, entry, previousTerm);
    ghost.isBootstrapped = true;
  }
}

function checkEntry(ghost: Ghost, view: NodeView, entry: Entry, previousTerm: number): void {
  const known = ghost.seen(entry, previousTerm);
  if (!sameEntry(known.entry, entry)) {
    ghost.report(
      "log-matching",
      `${view.id} has an entry ${idText(entry)} that differs from the one seen before`,
      view.slot,
    );
  } else if (known.previousTerm !== previousTerm) {
    ghost.report(
      "log-matching",
      `on ${view.id} entry ${idText(entry)} follows an entry of term ${previousTerm}, on another node one of term ${known.previousTerm}`,
      view.slot,
    );
  }
}
