/** Tests of the data that the report page draws. */

import type { ReportData } from "../../../../sim/simulator/report/report-page.ts";
import { runSchedule } from "../../../../sim/simulator/store/run.ts";
import { describe, expect, test } from "vitest";
import { generate } from "../../../../sim/simulator/profiles/generate.ts";
import { reportHtml } from "../../../../sim/simulator/report/report.ts";
import type { Schedule } from "../../../../sim/simulator/schedule/schedule.ts";
import type { Action } from "../../../../sim/simulator/schedule/action.ts";
import type { TraceEvent } from "../../../../sim/simulator/engine/trace.ts";

const CUT = { direction: "both", clients: false } as const;

async function dataOf(part: Partial<Schedule>): Promise<ReportData> {
  const events: TraceEvent[] = [];
  const calm = generate(6, { profile: "calm", nodes: 3, durationMs: 2000 });
  const outcome = await runSchedule(
    { ...calm, ...part },
    { onEvent: (event) => events.push(event) },
  );
  const page = reportHtml(outcome, events, { name: "a run", command: "again" });
  const [, json = ""] =
    /<script type="application\/json" id="data">(.*)<\/script>\n/.exec(page) ?? [];
  return JSON.parse(json) as ReportData;
}

describe("faults in a report", () => {
  test("a fault that is still active when all faults end is shown up to that time", async () => {
    const action: Action = { type: "isolate", target: 0, forMs: 60_000, ...CUT };
    const { faults, calmUs } = await dataOf({
      faults: [{ id: 0, when: { type: "at", atMs: 1500 }, action }],
    });
    expect(calmUs).toBe(2_000_000);
    expect(faults).toMatchObject([{ fromUs: 1_500_000, toUs: calmUs }]);
  });

  test("a planned crash is shown only at the time at which it was planned", async () => {
    const action: Action = { type: "crash-on-write", target: 0, writes: 3, downMs: 700 };
    const { faults } = await dataOf({
      faults: [{ id: 0, when: { type: "at", atMs: 200 }, action }],
    });
    expect(faults).toMatchObject([{ fromUs: 200_000, toUs: 200_000 }]);
  });

  test("a fault that occurs again before it has ended is shown twice with its full duration", async () => {
    const action: Action = { type: "isolate", target: "subject", forMs: 900, ...CUT };
    const { faults } = await dataOf({
      faults: [
        {
          id: 0,
          when: {
            type: "on",
            event: "becomes-leader",
            fromMs: 0,
            untilMs: 2000,
            times: 2,
            delayMs: 0,
          },
          action,
        },
      ],
      durationMs: 4000,
    });
    expect(faults).toHaveLength(2);
    expect(faults[1]?.fromUs).toBeLessThan(faults[0]?.toUs ?? 0);
    expect(faults.map(({ fromUs, toUs }) => toUs - fromUs)).toEqual([900_000, 900_000]);
  });
});
