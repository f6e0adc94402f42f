// Replicates a counter on three members in one process. Its data is in ./data/counter.
// Run it: node examples/counter.ts

import { setTimeout } from "node:timers/promises";
import { fileStorage, isRaftError, jsonCommand, jsonState, RaftNode, TcpTransport } from "quorate/raft";

const members = [1, 2, 3].map((n) => ({ id: `n${n}`, address: `127.0.0.1:${7200 + n}` }));

const counter = () => jsonState({
  name: "counter",
  initial: { total: 0 },
  commands: { add: (state, amount: number) => (state.total += amount) },
});

const nodes = await Promise.all(members.map(({ id }) => RaftNode.start({
  id, members, stateMachine: counter(),
  storage: fileStorage(`data/counter/${id}`), transport: new TcpTransport(),
})));

// The leader can change at any moment. A rejected call has no effect, so it is safe to repeat.
// But a command that has thrown would throw again.
async function retried<T>(call: () => Promise<T>): Promise<T> {
  for (let attempt = 1; ; attempt++) {
    try { return await call(); } catch (error) {
      if (!isRaftError(error) || error.outcome !== "rejected") throw error;
      if (attempt === 100 || error.code === "RAFT_APPLY_FAILED") throw error;
      await setTimeout(100);
    }
  }
}

const { index, result } = await retried(async () => {
  const { id } = await nodes[0].waitForLeader();
  const leader = nodes[members.findIndex((member) => member.id === id)];
  return leader.propose(jsonCommand("add", 5));                             // on the disks of a majority, and applied
});
const { answer } = await retried(() => nodes[2].read());                    // linearizable, on any member
console.log(`entry ${index} made the total ${result}; read back: ${answer.total}`);

await Promise.all(nodes.map((node) => node.stop()));
