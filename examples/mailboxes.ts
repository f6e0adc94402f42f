// A query that waits until there is something to answer.
// Run it: node examples/mailboxes.ts

import { jsonCommand, jsonState, memoryStorage, Notifier, RaftNode, TcpTransport } from "quorate/raft";
import { RaftClient, withClients } from "quorate/raft/client";

const notifier = new Notifier();   // one for each state machine
const mailboxes = jsonState({
  name: "mailboxes",
  initial: { letters: new Map<string, string>() },
  commands: {
    send({ letters }, { to, text }: { to: string; text: string }) {
      letters.set(to, text);
      notifier.notify(to);
    },
  },
  query: ({ letters }, user: string) => letters.get(user) ?? notifier.wait(user),
});

const address = "127.0.0.1:7321";
const node = await RaftNode.start({
  id: "n1", members: [{ id: "n1", address }], ...withClients(mailboxes),
  storage: memoryStorage(), transport: new TcpTransport(),
});
const client = RaftClient.connect({ endpoints: [address], stateMachine: "mailboxes" });

const letter = client.read("ann", { timeoutMs: 60_000 });                  // waits, because the mailbox is empty
await client.propose(jsonCommand("send", { to: "ann", text: "hello" }));
console.log(`ann has received: ${(await letter).answer}`);

await client.close();
await node.stop();
