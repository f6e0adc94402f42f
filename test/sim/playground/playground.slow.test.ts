/** Tests the parts of the playground that need no browser. */

import { readFileSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { compileFunction } from "node:vm";
import { deflateSync } from "node:zlib";
import { describe, expect, test } from "vitest";
import { BUGS } from "../../../sim/playground/bugs.ts";
import { engineCode, type PageData, type RunPart } from "../../../sim/playground/engine-code.ts";
import { LESSONS, staleRead, timesOf } from "../../../sim/playground/lessons.ts";
import { fragmentOf, MAX_LINK_CHARACTERS, sharedIn } from "../../../sim/playground/link.ts";
import { Picture, termIn } from "../../../sim/playground/picture.ts";
import {
  calmSchedule,
  FOREVER_MS as forMs,
  previewOf,
  refusalOf,
  scheduleOfSeed,
  withClick,
  type Click,
} from "../../../sim/playground/schedules.ts";
import {
  begin,
  call,
  crash,
  isolate,
  n1,
  n2,
  n3,
  script,
  stall,
  timeOut,
  write,
} from "../../../sim/playground/script.ts";
import { runProfile } from "../../../sim/simulator/profiles/run.ts";
import { allowsLeases } from "../../../sim/simulator/schedule/leases.ts";
import type { Schedule } from "../../../sim/simulator/schedule/schedule.ts";
import { quorate, temporaryFolder } from "../../tools/cli/support.ts";
import { brokenBy, PAGE, pastOf, traceOf } from "./support.ts";

const short = (schedule: Schedule): Schedule => ({ ...schedule, durationMs: 1000 });

const linkTo = (value: unknown): string =>
  `run=${deflateSync(JSON.stringify(value)).toString("base64url")}`;

describe("the lessons", () => {
  test.each(LESSONS)("the lesson $id shows what each of its steps says", async (lesson) => {
    const { events, violation } = await traceOf(lesson.schedule);

    expect(violation).toBeUndefined();
    expect(refusalOf(lesson.schedule)).toBeUndefined();
    expect(
      lesson.steps[timesOf(lesson, events).length]?.[0],
      "the first untrue step",
    ).toBeUndefined();
  });

  test("PreVote keeps the leader and the term in the lesson of the disruptive node", async () => {
    const { schedule } = LESSONS.find(({ id }) => id === "pre-vote") ?? staleRead;

    const { events } = await traceOf({ ...schedule, raft: { ...schedule.raft, preVote: true } });

    const { leader, nodes } = new Picture(3).advance(events, 1000 * schedule.durationMs);
    expect([leader, ...nodes.map(({ state }) => state.term)]).toEqual([n1, 2, 2, 2]);
  });
});

describe("the picture", () => {
  test("a picture depends only on the events up to its time, and not on the way there", async () => {
    const { events } = await traceOf(staleRead.schedule);
    const moving = new Picture(3);

    for (let timeUs = 0; timeUs < 2_000_000; timeUs += 7777) {
      const past = events.filter((event) => event.timeUs <= timeUs);
      expect(moving.advance(events, timeUs)).toEqual(new Picture(3).advance(past, timeUs));
    }
  });

  test("a crash removes the entries that were only in memory", async () => {
    const clicks = { 600: stall(n2), 610: write(n1), 800: crash(n2) };
    const { events } = await traceOf(script({ nodes: 3, durationMs: 900 }, clicks));
    const picture = new Picture(3);
    const entry = (timeUs: number) =>
      picture.advance(events, timeUs).nodes.map(({ state }) => termIn(state, 3));

    expect([entry(799_000), entry(801_000)]).toEqual([
      [2, 2, 2],
      [2, undefined, 2],
    ]);
  });

  test("a fault that does not apply is reported", async () => {
    const { events } = await traceOf(
      script({ nodes: 3, durationMs: 900 }, { 600: crash(n2), 700: crash(n2) }),
    );

    const skipped = new Picture(3)
      .advance(events, 900_000)
      .lines.filter(({ text }) => text.includes("skipped"));

    expect(skipped.map(({ timeUs }) => timeUs)).toEqual([700_000]);
  });
});

describe("a click", () => {
  const clicks: Readonly<Record<string, Click>> = {
    crash: crash(n1),
    pause: begin({ type: "pause", target: n1, forMs }),
    isolate: isolate(n1),
    cut: begin({ type: "cut", from: n1, to: n2, forMs }),
    "slow disk": begin({ type: "disk-slow", target: n1, factor: 15, forMs }),
    "stalled disk": stall(n1),
    "time out": timeOut(n2),
    transfer: begin({ type: "transfer", to: n2 }),
    write: write(n1),
    read: call(n2, "get"),
  };

  const calm = short(withClick(calmSchedule(3), write(n1), 590));
  let calmTrace: ReturnType<typeof traceOf> | undefined;

  test.each(Object.entries(clicks))(
    "the click %s and its end change the future, but not the past",
    async (_, click) => {
      const begun = short(withClick(calm, click, 600));
      const ended = short(withClick(begun, { type: "end", faults: [1] }, 800));

      const [before, between, after] = [
        await (calmTrace ??= traceOf(calm)),
        await traceOf(begun),
        await traceOf(ended),
      ];

      expect(between.hash).not.toBe(before.hash);
      expect(pastOf(between.events, 600_000)).toEqual(pastOf(before.events, 600_000));
      expect(pastOf(after.events, 800_000)).toEqual(pastOf(between.events, 800_000));
      expect(new Picture(3).advance(after.events, 800_000).faults).toEqual([]);
    },
  );

  test.each(Object.entries(clicks).slice(0, 6))(
    "the preview of the click %s has the faults of the real run",
    async (_, click) => {
      const schedule = { ...withClick(calmSchedule(3), click, 600), durationMs: 601 };
      const { events } = await traceOf(schedule);
      const preview = [
        ...events.filter(({ timeUs }) => timeUs < 600_000),
        ...previewOf(schedule, click, 600),
      ];

      const [guessed, real] = [preview, events].map((each) => {
        const { faults, nodes } = new Picture(3).advance(each, 600_000);
        return [faults.map((fault) => [fault.action, fault.nodes]), nodes.map(({ isUp }) => isUp)];
      });

      expect(guessed).toEqual(real);
    },
  );

  test("a click in the past drops the later actions, also the end of a fault", () => {
    const schedule = script(
      { nodes: 3, durationMs: 2000 },
      { 600: crash(n2, 500), 900: write(n1), 950: isolate(n3) },
    );

    const { faults, operations } = withClick(schedule, call(n1, "get"), 700);

    expect(faults.map(({ action }) => action)).toEqual([
      { type: "crash", target: n2, downMs: forMs },
    ]);
    expect(operations).toMatchObject([{ type: "get", atMs: 700 }]);
  });

  test("a click that drops a fault of a clock does not give leases to earlier reads", () => {
    const jumping = script(
      { nodes: 3, durationMs: 2000 },
      { 600: call(n1, "get"), 900: timeOut(n2) },
    );
    const operations = jumping.operations.map((read) => ({ ...read, lease: true }));

    expect(allowsLeases(withClick({ ...jumping, operations }, write(n1), 700))).toBe(false);
  });
});

describe("a link", () => {
  const calm = calmSchedule(3);
  const many = (click: Click, count: number) =>
    script(calm, Object.fromEntries(Array.from({ length: count }, (_, at) => [at, click])));
  const writesOf = (...sizes: number[]) => {
    const { operations, ...rest } = many(write(n1), sizes.length);
    return { ...rest, operations: operations.map((each, at) => ({ ...each, bytes: sizes[at] })) };
  };
  const often = { type: "on", event: "commits", fromMs: 0, untilMs: 900, times: 1e9, delayMs: 0 };
  const withFault = (change: object) => ({
    ...calm,
    faults: [{ ...many(isolate(n1), 1).faults[0], ...change }],
  });

  test("a link has the version, the bug, the time and the schedule, also of a seed", async () => {
    for (const schedule of [staleRead.schedule, ...[1, 2, 3, 4, 5].map(scheduleOfSeed)]) {
      const shared = { version: "1.2.3", bug: "vote-twice", timeUs: 1234, schedule };
      expect(await sharedIn(await fragmentOf(shared))).toEqual(shared);
    }
  });

  test.each([
    ["no run", "v=1", "damaged"],
    ["half of its run", linkTo(calm).slice(0, 100), "damaged"],
    ["too many characters", `run=${"A".repeat(MAX_LINK_CHARACTERS)}`, "characters"],
    ["a run that unpacks to 10 MB", linkTo(" ".repeat(10_000_000)), "unpacks to more"],
    ["no schedule", linkTo([]), "must be of type"],
    ["8 nodes", linkTo({ ...calm, nodes: 8 }), "from 1 to 7"],
    ["the store", linkTo({ ...calm, profile: "default" }), "profile raft"],
    ["61 seconds", linkTo({ ...calm, durationMs: 61_000 }), "at most 60"],
    ["201 faults", linkTo(many(crash(n1), 201)), "at most 200 faults"],
    ["501 calls", linkTo(many(write(n1), 501)), "at most 500 calls"],
    ["limits", linkTo({ ...calm, limits: { cacheBytes: 1 } }), "profile raft"],
    ["drills", linkTo({ ...calm, drills: ["full-disk"] }), "profile raft"],
    ["a text as its initial members", linkTo({ ...calm, initialMembers: "x" }), "initialMembers"],
    ["a fault that happens without end", linkTo(withFault({ when: often })), "happen at most"],
    ["a huge fault", linkTo(withFault({ action: { type: "x".repeat(1e5) } })), "characters"],
    ["20 commands of 2 MB", linkTo(writesOf(...Array<number>(20).fill(2e6))), "bytes"],
    ["sizes that cancel each other", linkTo(writesOf(2e9, -2e9)), "bytes"],
    ["a huge segment", linkTo({ ...calm, disk: { ...calm.disk, segmentBytes: 2 ** 31 } }), "bytes"],
  ])("a link with %s is refused", async (_, fragment, reason) => {
    await expect(sharedIn(fragment)).rejects.toThrow(reason);
  });
});

describe("the built page", () => {
  const html = readFileSync(PAGE, "utf8");
  const data = JSON.parse(/id="data">(.*?)<\/script>/.exec(html)?.[1] ?? "") as PageData;

  /** The listeners of the last worker, by the names of their events. */
  const listeners = new Map<string, (event: unknown) => void>();

  /** Runs the script of the worker in this thread, with the few globals of a worker that it uses. */
  async function runInPage(
    schedule: Schedule,
    bug?: string,
    onRunning?: () => void,
  ): Promise<RunPart> {
    class Channel {
      port1 = {
        addEventListener: (_: string, run: () => void) => listeners.set("turn", run),
        start: () => 0,
      };
      port2 = { postMessage: () => setImmediate(() => listeners.get("turn")?.(0)) };
    }
    const names = ["addEventListener", "postMessage", "globalThis"];
    const worker = compileFunction(await engineCode(data, bug), names);
    return new Promise((resolve) => {
      const events: RunPart["events"][] = [];
      const onPart = (part: RunPart): void => {
        events.push(part.events);
        onRunning?.();
        if ((part.hash ?? part.problem) !== undefined) resolve({ ...part, events: events.flat() });
      };
      worker(listeners.set.bind(listeners), onPart, { MessageChannel: Channel });
      listeners.get("message")?.({ data: { id: 1, schedule } });
    });
  }

  test("the engine in the page gives a run the same hash as the simulator", async () => {
    const schedule = { ...scheduleOfSeed(2), durationMs: 3000 };

    expect((await runInPage(schedule)).hash).toBe((await runProfile(schedule)).hash);
  });

  test("an unhandled rejection in the worker violates no-uncaught-error", async () => {
    const { events } = await runInPage(calmSchedule(5), undefined, () =>
      listeners.get("unhandledrejection")?.({ reason: "lost" }),
    );

    expect(events.find((event) => event.type === "violation")?.violation.property).toBe(
      "no-uncaught-error",
    );
  });

  test.each(BUGS)(
    "the bug $id violates its property, and its schedule passes without it",
    async ({ id, mutant, schedule }) => {
      const { events } = await runInPage(schedule, id);

      expect(brokenBy(mutant)).toContain(
        events.find((event) => event.type === "violation")?.violation.property,
      );
      expect((await runProfile(schedule)).violation).toBeUndefined();
    },
  );

  test("quorate playground writes the page, which has at most 800 KB, and prints a link", async () => {
    const file = join(await temporaryFolder(), "raft.html");

    expect(await quorate("playground", "--out", file)).toMatchObject({
      code: 0,
      stdout: expect.stringContaining(`\n  ${pathToFileURL(file).href}\n`),
    });

    expect(readFileSync(file, "utf8")).toBe(html);
    expect(Buffer.byteLength(html)).toBeLessThanOrEqual(800_000);
    expect((await quorate("playground", "--out", join(file, "x"))).stderr).toContain(
      "cannot be written",
    );
  });
});
