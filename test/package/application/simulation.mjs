// Simulates a state machine and the handler of a queue.

import { jsonCommand, jsonState } from "quorate/raft";
import { simulate } from "quorate/sim";

/** Returns the hashes of both simulations. */
export async function simulation() {
  const options = { runs: 1, seed: 4, atEnd: () => undefined };
  const machine = await simulate({
    ...options,
    stateMachine: () =>
      jsonState({
        name: "test",
        initial: { total: 0 },
        commands: { add: (state, n) => (state.total += n) },
      }),
    workload: ({ propose }) => propose(jsonCommand("add", 1)),
  });
  const jobs = await simulate({
    ...options,
    jobs: { mail: async (_, tx) => tx.increment("sent") },
    workload: ({ db }) => db.queue("mail").enqueue({}),
  });
  return `${machine.hash} ${jobs.hash}`;
}
