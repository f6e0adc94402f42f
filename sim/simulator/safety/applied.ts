/**
 * `same-state`, the part that does not depend on the state machine: each applied command is the one that was committed at its
 * index.
 */

import type { AppliedCommand } from "../../../src/raft/interfaces/state-machine.ts";
import type { Ghost, NodeView } from "./ghost.ts";

/** Whether these commands were committed. If not, reports a violation. */
export function checkCommitted(
  ghost: Ghost,
  view: NodeView,
  commands: readonly AppliedCommand[],
): boolean {
  for (const { index, term, payload } of commands) {
    const golden = ghost.golden.at(index)?.entry;
    if (golden === undefined) {
      const text = `${view.id} applied entry ${index}, which is not committed`;
      ghost.report("same-state", text, view.slot);
      return false;
    }
    const isSame =
      golden.kind === "command" &&
      golden.term === term &&
      Buffer.compare(golden.payload, payload) === 0;
    if (isSame) continue;
    const text = `${view.id} applied a command at ${index} that differs from the committed one`;
    ghost.report("same-state", text, view.slot);
    return false;
  }
  return true;
}
