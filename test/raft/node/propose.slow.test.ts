/** Tests completion handlers under partitions and overload. */

import { expect, test } from "vitest";
import { Cluster } from "../../support/cluster.ts";
import { bytes } from "./support/outcome.ts";
import { OutcomeRecorder } from "./propose.support.ts";

test("a completion handler gets exactly one outcome for each token despite partitions and overload", async () => {
  for (let seed = 1; seed <= 10; seed += 1) {
    const cluster = await Cluster.start({ seed, node: { tuning: { maxUncommittedBytes: 4000 } } });
    const recorder = new OutcomeRecorder();
    const accepted = new Map<number, string>();
    for (let token = 0; token < 300; token += 1) {
      const node = cluster.running[token % 3]?.node;
      accepted.set(token, `t${token}`);
      node?.submit(bytes(`t${token}`), recorder, token);
      if (token % 4 === 0) await cluster.clock.advance(cluster.random() * 30);
      if (token === 100) cluster.cutOff((await cluster.leader()).id);
      if (token === 200) cluster.network.healAll();
    }
    await cluster.clock.until(() => recorder.outcomes.size === 300);
    await cluster.clock.advance(5000);
    const journal = new Set(await cluster.agreement());

    const contradicted = [...accepted].filter(([token, command]) => {
      const [outcome, detail] = recorder.of(token).split(" ");
      if (outcome === "applied") return !journal.has(`${detail}:${command}`);
      return outcome === "rejected" && [...journal].some((line) => line.endsWith(`:${command}`));
    });
    expect({ seed, contradicted }).toEqual({ seed, contradicted: [] });
    await cluster.stop();
  }
});
