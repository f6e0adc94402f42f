// Replicates a counter on three members in one process. Its data is in ./data/counter.
// Run it: node examples/counter.mjs

import { fileStorage, jsonCommand, jsonState, RaftNode, TcpTransport } from "quorate/raft";

const members = [1, 2, 3].map((n) => ({ id: `n${n}`, address: `127.0.0.1:${7200 + n}` }));

const counter = () => jsonState({
  name: "counter",
  initial: { total: 0 },
  commands: { add: (state, amount) => (state.total += amount) },
});

const nodes = await Promise.all(members.map(({ id }) => RaftNode.start({
  id, members, stateMachine: counter(),
  storage: fileStorage(`data/counter/${id}`), transport: new TcpTransport(),
})));

const { id } = await nodes[0].waitForLeader();
const leader = nodes[members.findIndex((member) => member.id === id)];
const { index, result } = await leader.propose(jsonCommand("add", 5));      // on the disks of a majority, and applied
const { answer } = await nodes[2].read();                                   // linearizable, on any member
console.log(`entry ${index} made the total ${result}; read back: ${answer.total}`);

await Promise.all(nodes.map((node) => node.stop()));
