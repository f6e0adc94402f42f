// Tests a state machine in simulated clusters with faults.
// Run it: node examples/simulate.ts

import { simulate } from "quorate/sim";
import type { AppliedCommand } from "quorate/raft";
import type { SimulatedClient } from "quorate/sim";

class Counter {
  total = 0;
  apply = (commands: readonly AppliedCommand[]) => commands.map(({ payload }) => (this.total += payload[0]));
  query = () => this.total;
  async *snapshot() { yield Buffer.from(String(this.total)); }
  async restore(chunks: AsyncIterable<Uint8Array>) {
    let text = "";
    for await (const chunk of chunks) text += Buffer.from(chunk).toString();
    this.total = Number(text);
  }
}

const workload = async ({ random, propose, read }: SimulatedClient<Counter>) => {
  if (random.below(4) > 0) await propose(Uint8Array.of(random.between(1, 9)));
  else await read();
};
const { runs, answered, faults } = await simulate({ stateMachine: () => new Counter(), workload });
console.log(`${runs} runs, ${answered} calls answered, ${faults.crash} crashes survived`);
