// Replicates a counter on three members in one process. Its data is in ./data/counter.
// Run it: node examples/counter.mjs

import { jsonCommand, jsonState, RaftNode } from "quorate";
import { RaftClient, withClients } from "quorate/client";
import { fileStorage } from "quorate/storage";
import { TcpTransport } from "quorate/tcp";

const members = [1, 2, 3].map((n) => ({ id: `n${n}`, address: `127.0.0.1:${7200 + n}` }));

const counter = () => jsonState({
  name: "counter",
  initial: { total: 0 },
  apply: (state, { add }) => (state.total += add),
});

const nodes = await Promise.all(members.map(({ id }) => RaftNode.start({
  id, members, ...withClients(counter()),
  storage: fileStorage(`data/counter/${id}`), transport: new TcpTransport(),
})));

const endpoints = members.map(({ address }) => address);
const client = RaftClient.connect({ endpoints, stateMachine: "counter" });   // in any process; finds the leader
const { index, result } = await client.propose(jsonCommand({ add: 5 }));    // on the disks of a majority, and applied
const { answer } = await client.read();                                     // linearizable
console.log(`entry ${index} made the total ${result}; read back: ${answer.total}`);

await client.close();
await Promise.all(nodes.map((node) => node.stop()));
