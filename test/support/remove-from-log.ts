/** Removes a member by changing a log, for tests that need a removed member but no cluster that removes it. */

import type { Member } from "../../src/core/types.ts";
import type { Storage } from "../../src/raft/interfaces/storage.ts";

/** Appends the committed removal of the member `removed` to the log of the member `name`. */
export async function removeFromLog(
  storage: Storage,
  name: string,
  removed: string,
  stateMachine: string = "unnamed",
): Promise<void> {
  const { state } = await storage.open({
    clusterName: "quorate",
    name,
    stateMachine,
    newStorageId: "",
  });
  const last = state.configurations.at(-1)?.configuration;
  if (last === undefined) throw new Error("the log has no configuration");
  const isKept = ({ id }: Member): boolean => !id.startsWith(`${removed}/`);
  const voters = last.voters.filter(isKept);
  const ids = last.voters.filter((voter) => !isKept(voter)).map(({ id }) => id);
  const index = state.lastIndex + 1;
  await storage.write({
    sequence: 1,
    hardState: { ...state.hardState, commitIndex: index },
    truncateFrom: undefined,
    entries: [
      {
        kind: "configuration",
        term: state.hardState.currentTerm,
        index,
        time: state.lastTime,
        configuration: { ...last, voters, removed: ids },
        encoded: undefined,
      },
    ],
    snapshot: undefined,
    compactTo: undefined,
  });
  await storage.close();
}
