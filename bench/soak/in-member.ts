/** The file of the modules. The member's thread loads it, so it can also prepare and measure that thread. */

import { once } from "node:events";
import { BroadcastChannel, isMainThread } from "node:worker_threads";
import { defineModule, table } from "../../src/index.ts";
import { STORE_BOUNDS } from "../../src/store/protocol/bounds.ts";

export const counter = defineModule("counter", {
  tables: { counts: table<number>() },
  commands: { set: ({ counts }, count: number) => counts.set("only", count) },
  queries: { get: ({ counts }) => counts.get("only") ?? 0 },
});

export const tickets = defineModule("tickets", {
  tables: {
    rows: table<{ round: number; team: number }>()
      .unique("byRound", "round")
      .index("byTeam", "team", "round")
      .count("perTeam", "team"),
  },
  commands: {
    set: ({ rows }, key: string, round: number, team: number) => rows.set(key, { round, team }),
  },
  queries: {
    keyOf: ({ rows }, round: number) => rows.byRound.get(round)?.key ?? "none",
    newest: async ({ rows }, team: number) =>
      (await rows.byTeam.range({ equal: [team], reverse: true, limit: 1 })).entries.map(
        ({ key }) => key,
      ),
    count: ({ rows }, team: number) => rows.perTeam.get(team),
  },
});

/** Collects the garbage of this thread, and returns the MiB of its heap and its buffers. */
export function liveMib(): number {
  // Buffers are freed in the background. The second collection waits for that.
  for (let n = 0; n < 2; n += 1) (gc as () => void)();
  const { heapUsed, external } = process.memoryUsage();
  return (heapUsed + external) / 2 ** 20;
}

/** The member's thread answers each message with its `liveMib`. */
const probe = new BroadcastChannel("heap") as BroadcastChannel & EventTarget;
const send = probe.postMessage.bind(probe);

export async function liveMibOfMember(): Promise<number> {
  send(undefined);
  return ((await once(probe, "message")) as [{ data: number }])[0].data;
}

if (!isMainThread) {
  probe.addEventListener("message", () => send(liveMib()));
  // `embed` has no such option, because members with different values would diverge.
  Object.assign(STORE_BOUNDS, { sessionTimeoutMs: 300_000 });
}
