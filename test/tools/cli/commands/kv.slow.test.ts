/** Tests of `quorate kv`, `quorate locks`, `quorate jobs`, `quorate schedules` and `quorate status` with a cluster of three members. */

import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from "vitest";
import { Calls } from "../../../../src/raft/client/calls.ts";
import { storeCalls } from "../../../../src/store/client/calls.ts";
import { Client } from "../../../../src/store/client/client.ts";
import { workflow } from "../../../../src/store/jobs/client/workflow.ts";
import { STORE_NAME } from "../../../../src/store/protocol/commands.ts";
import type { LockMode } from "../../../../src/store/locks/protocol.ts";
import {
  clusterArguments,
  endpointsFrom,
  freePorts,
  Member,
  LONG_TIMEOUT_MS,
  Program,
  PROGRAM,
  quorate,
  untilLed,
} from "../support.ts";

/** The members, by their ids. */
let addresses: ReadonlyMap<string, string>;
let endpoints: string;

beforeAll(async () => {
  const folder = await mkdtemp(join(tmpdir(), "quorate-kv-"));
  const basePort = await freePorts();
  endpoints = endpointsFrom(basePort);
  addresses = new Map(endpoints.split(",").map((address, at) => [`n${at + 1}`, address]));
  const members = clusterArguments(folder, basePort).map((args) => new Member(...args));
  await untilLed(members);
  return async () => {
    await Promise.all(members.map((member) => member.stop()));
    await rm(folder, { recursive: true, force: true });
  };
});

function kv(...args: readonly string[]): ReturnType<typeof quorate> {
  return quorate("kv", ...args, "--endpoints", endpoints);
}

async function json(...args: readonly string[]): Promise<unknown> {
  return JSON.parse((await kv(...args, "--json")).stdout);
}

test("the output for a date can be written again, and jobs show the same form", async () => {
  await using client = Client.connect(endpoints);
  const [value, text] = [
    { at: new Date(0) },
    '{"at":{"$date":"1970-01-01T00:00:00.000Z","$bytes":null}}',
  ];
  await client.put("dated", value);
  await client.queue("dated").enqueue(value, { id: "a" });

  expect((await kv("get", "dated")).stdout).toBe(text);
  await kv("put", "dated", `[${text}]`, "--json-value");
  const shown = await quorate("jobs", "show", "dated", "a", "--json", "--endpoints", endpoints);

  expect((await client.get("dated")).value).toEqual([value]);
  expect(shown.stdout).toContain(`"data":${text}`);
  await Promise.all([client.delete("dated"), client.queue("dated").destroy()]);
});

test("a key can be read after it was put, until it is deleted", async () => {
  // In a process of its own, which must end.
  const put = new Program("kv", "put", "a key", "a value", "--endpoints", endpoints);
  expect(await put.ended).toMatchObject({
    code: 0,
    stdout: expect.stringMatching(/^ok, at log index \d+\n$/),
    stderr: "",
  });
  expect(await kv("get", "a key")).toEqual({ code: 0, stdout: "a value", stderr: "" });
  const gone = await kv("delete", "a key");
  expect(gone).toMatchObject({
    code: 0,
    stdout: expect.stringMatching(/^ok, at log index \d+\n$/),
  });
  const again = await kv("delete", "a key");
  expect(again.stdout).toMatch(/^ok, at log index \d+; the key did not exist\n$/);
  expect(await kv("get", "a key")).toEqual({
    code: 1,
    stdout: "",
    stderr: 'the key "a key" does not exist\n',
  });
});

test("kv put stores a number with --json-value, and text without it", async () => {
  await kv("put", "number", "42", "--json-value");
  await kv("put", "text", "42");
  expect(await json("get", "number")).toMatchObject({ value: 42 });
  expect(await json("get", "text")).toMatchObject({ key: "text", value: "42" });
  expect(await json("get", "neither")).toMatchObject({ value: null, modifiedIndex: null });
});

test("kv put stores JSON with --json-value, and get and cas use the same form", async () => {
  await kv("put", "user", '{ "name": "Ann", "key": { "$bytes": "AQ==" } }', "--json-value");
  const text = '{"key":{"$bytes":"AQ=="},"name":"Ann"}';
  expect(await kv("get", "user")).toMatchObject({ stdout: text });
  expect(await json("get", "user")).toMatchObject({ value: JSON.parse(text) });
  expect(await kv("cas", "user", "null", "--expect", text, "--json-value")).toMatchObject({
    code: 0,
  });
  expect(await kv("get", "user")).toMatchObject({ code: 0, stdout: "null" });
  expect(await kv("put", "user", "{", "--json-value")).toMatchObject({ code: 2 });
});

test("kv cas writes only if the expectation holds, and otherwise prints the current value", async () => {
  expect(await kv("cas", "lock", "me", "--expect-absent")).toMatchObject({ code: 0 });
  const refused = await kv("cas", "lock", "you", "--expect-absent");
  expect(refused).toMatchObject({ code: 1, stdout: "" });
  expect(refused.stderr).toMatch(
    /^mismatch: the key "lock" was not changed; its value is me, written at log index \d+\n$/,
  );
  const { modifiedIndex } = (await json("get", "lock")) as { modifiedIndex: number };
  expect(await json("cas", "lock", "you", "--expect-index", String(modifiedIndex))).toMatchObject({
    key: "lock",
    status: "ok",
    previous: { value: "me", modifiedIndex },
  });
  expect(await kv("cas", "lock", "--delete", "--expect", "me")).toMatchObject({ code: 1 });
  expect(await kv("cas", "lock", "--delete", "--expect", "you")).toMatchObject({ code: 0 });
  expect(await kv("get", "lock")).toMatchObject({ code: 1 });
});

test("kv cas writes a key that expires with --ttl", async () => {
  const take = ["cas", "turn", "me", "--expect-absent", "--ttl", "100"];
  expect(await kv(...take)).toMatchObject({ code: 0 });
  await expect
    .poll(async () => (await kv("get", "turn")).code, { timeout: LONG_TIMEOUT_MS })
    .toBe(1);
});

test("kv range prints the keys between its bounds in order", async () => {
  for (const key of ["r/b", "r/c", "r/a"]) await kv("put", key, `at ${key}`);
  expect((await kv("range", "r/", "r0")).stdout).toBe("r/a\tat r/a\nr/b\tat r/b\nr/c\tat r/c\n");
  expect((await kv("range", "r/", "r/b")).stdout).toBe("r/a\tat r/a\n");
  expect(await kv("range", "s/", "s0")).toEqual({ code: 0, stdout: "", stderr: "" });
  expect(await json("range", "r/", "r0", "--limit", "2", "--reverse")).toMatchObject({
    entries: [{ key: "r/c" }, { key: "r/b", value: "at r/b" }],
    next: "r/b",
    more: true,
  });
  expect((await kv("range", "--prefix", "r/", "--after", "r/a", "--limit", "1")).stdout).toBe(
    "r/b\tat r/b\n(more keys follow: continue with --after r/b)\n",
  );
  expect(await json("delete", "r/", "--prefix")).toEqual({ prefix: "r/", count: 3 });
});

test("kv range continues after any key, and a shell runs no part of its hint", async () => {
  await using client = Client.connect(endpoints);
  for (const key of ["odd/$(id)'\0a", "odd/$(id)'\0b"]) await client.put(key, 1);
  const after = String.raw`"odd/$(id)\u0027\u0000a"`;

  const first = await kv("range", "--prefix", "odd/", "--limit", "1");
  const second = await json("range", "--prefix", "odd/", "--after", after);

  expect(first.stdout).toContain(`continue with --after '${after}')`);
  expect(second).toMatchObject({ entries: [{ key: "odd/$(id)'\0b" }] });
});

test("kv watch exits on SIGTERM while its output pipe is full", async () => {
  const value = "x".repeat(100_000);
  const keys = Array.from({ length: 20 }, (_, n) => `unread/${n}`);
  const client = Client.connect({ endpoints: endpoints.split(","), timeoutMs: LONG_TIMEOUT_MS });
  onTestFinished(() => client.close());
  await Promise.all(keys.map((key) => client.put(key, value)));
  const child = spawn(process.execPath, [
    PROGRAM,
    "kv",
    "watch",
    "unread/",
    "--endpoints",
    endpoints,
  ]);
  onTestFinished(() => void child.kill("SIGKILL"));
  await once(child.stdout, "readable");

  child.kill("SIGTERM");

  expect(await once(child, "exit")).toEqual([0, null]);
  await Promise.all(keys.map((key) => client.delete(key)));
});

test("kv watch prints the keys and then every change, until Ctrl-C", async () => {
  await kv("put", "w/a", "old");
  const watch = ["kv", "watch", "w/", "--endpoints", endpoints];
  const program = new Program(...watch);
  const [, index = ""] = await program.shows(/^keys at log index (\d+): 1\n\d+\tput\tw\/a\told\n$/);
  await kv("put", "w/b", "5", "--json-value");
  await kv("delete", "w/a");
  await program.shows(/\n\d+\tput\tw\/b\t5\n\d+\tdelete\tw\/a\n$/);
  await kv("put", "w/c", "short-lived", "--ttl", "1");
  await program.shows(/\n\d+\tput\tw\/c\tshort-lived\n\d+\texpire\tw\/c\n$/);
  program.signal("SIGINT");
  expect(await program.ended).toMatchObject({ code: 0, stderr: "" });

  const again = new Program(...watch, "--after", index, "--json");
  const [line = ""] = await again.shows(/^.*\n/);
  expect(JSON.parse(line)).toMatchObject({
    type: "changes",
    changes: [
      { type: "put", key: "w/b", value: 5 },
      { type: "delete", key: "w/a" },
      { type: "put", key: "w/c" },
      { type: "expire", key: "w/c" },
    ],
  });
  again.signal("SIGTERM");
  expect((await again.ended).code).toBe(0);
});

function locks(...args: readonly string[]): ReturnType<typeof quorate> {
  return quorate("locks", ...args, "--endpoints", endpoints);
}

describe("quorate locks", () => {
  let calls: Calls;
  beforeAll(() => {
    calls = new Calls(endpoints, {}, STORE_NAME);
  });
  afterAll(() => calls.close());

  /** Requests a lock as another process. Returns the lease and the token, if the lock was granted. */
  async function request(
    process: number,
    name: string,
    mode: LockMode,
  ): Promise<{ readonly lease: number; readonly token: number | undefined }> {
    const store = storeCalls(calls);
    const holder = { ttlMs: 60_000, host: "host", process };
    const { index: lease } = await store.call({ type: "grant-lease", ...holder });
    const { state } = (
      await store.call({ type: "acquire", name, lease, request: 1, mode, wait: true })
    ).result;
    return { lease, token: state.status === "granted" ? state.token : undefined };
  }

  test("the list shows the holder of a lock, and then the waiting processes in order", async () => {
    const { token } = await request(11, "invoices", "write");
    await request(13, "invoices", "read");
    await request(12, "invoices", "write");
    const { code, stdout } = await locks("invoices");
    const lines = stdout.trimEnd().split("\n");
    expect(lines[0]).toMatch(/^LOCK +MODE +STATE +TOKEN +PROCESS$/);
    expect(lines.slice(1)).toEqual([
      expect.stringMatching(new RegExp(`^invoices +write +held for \\d+ m?s +${token} +11@host$`)),
      expect.stringMatching(/^invoices +read +waiting for \d+ m?s +- +13@host$/),
      expect.stringMatching(/^invoices +write +waiting for \d+ m?s +- +12@host$/),
    ]);
    expect(code).toBe(0);
    const listed: unknown = JSON.parse((await locks("invoices", "--json")).stdout);
    expect(listed).toMatchObject([
      { name: "invoices", mode: "write", token, host: "host", process: 11 },
      { mode: "read", token: null, process: 13, durationMs: expect.any(Number) as number },
      { process: 12 },
    ]);
    expect((await locks("other")).stdout).toBe('The lock "other" is free.\n');
  });

  test("a released lock passes to the next process, and the lease of its holder ends", async () => {
    const { lease, token } = await request(21, "reports", "write");
    await request(22, "reports", "write");
    expect(await locks("release", "reports", "1")).toEqual({
      code: 1,
      stdout: "",
      stderr: 'no process holds the lock "reports" with the token 1\n',
    });
    expect(await locks("release", "reports", `${token}`)).toEqual({
      code: 0,
      stdout: `Took the lock "reports" with the token ${token} away from 21@host.\n`,
      stderr: "",
    });
    expect((await locks("reports")).stdout).toMatch(/^reports +write +held .* 22@host$/m);
    const { result } = await storeCalls(calls).call({
      type: "renew-lease",
      lease,
      lowestRequest: 1,
    });
    expect(result.status).toBe("lost");
  });

  test("a shared lock is only released if its holder is named", async () => {
    const { token } = await request(31, "prices", "read");
    await request(32, "prices", "read");
    const unclear = await locks("release", "prices", `${token}`);
    expect(unclear.stderr).toContain(`with the token ${token}: add 31@host or 32@host\n`);
    expect(unclear.code).toBe(2);
    const { stdout } = await locks("release", "prices", `${token}`, "31@host", "--json");
    expect(JSON.parse(stdout)).toMatchObject({ released: [{ name: "prices", process: 31 }] });
    const left: unknown = JSON.parse((await locks("prices", "--json")).stdout);
    expect(left).toMatchObject([{ process: 32 }]);
  });
});

function jobs(...args: readonly string[]): ReturnType<typeof quorate> {
  return quorate("jobs", ...args, "--endpoints", endpoints);
}

async function jsonOfJobs(...args: readonly string[]): Promise<unknown> {
  return JSON.parse((await jobs(...args, "--json")).stdout) as unknown;
}

function fail(): never {
  throw new Error("no answer");
}

describe("quorate jobs", () => {
  let client: Client;
  beforeAll(() => {
    client = Client.connect(endpoints.split(","));
  });
  afterAll(() => client.close());

  test("the list shows the state of each queue and the number of its jobs", async () => {
    expect((await jobs("list")).stdout).toBe("There are no queues.\n");
    await client.queue("idle").enqueue(1);
    await client.queue("idle").enqueue(2, { delayMs: 60_000 });
    await client.queue("paused").configure({});
    await client.queue("paused").pause();
    const { code, stdout } = await jobs("list");
    expect(await jobs()).toEqual({ code, stdout, stderr: "" });
    const [headings, ...lines] = stdout.trimEnd().split("\n");
    expect(headings).toMatch(
      /^QUEUE +STATE +WAITING +DELAYED +RUNNING +PARKED +DEAD +FINISHED +UNDONE$/,
    );
    expect(lines).toEqual([
      expect.stringMatching(/^idle +no workers +1 +1 +0 +0 +0 +0 +0$/),
      expect.stringMatching(/^paused +paused +0 +0 +0 +0 +0 +0 +0$/),
    ]);
    expect(code).toBe(0);
    expect(await jsonOfJobs("list")).toMatchObject([
      {
        name: "idle",
        waiting: 1,
        backoff: { baseMs: 1000 },
        attemptTimeoutMs: null,
        freeWorkers: 0,
      },
      { name: "paused", isPaused: true },
    ]);
  });

  test("the jobs of a queue are listed with the times and processes that they wait for, until they are deleted", async () => {
    const queue = client.queue("trips");
    await queue.configure({});
    expect((await jobs("list", "trips")).stdout).toMatch(/^No job of the queue "trips" is waiting/);
    const stopping = new AbortController();
    const options = { signal: stopping.signal, concurrency: 1, graceMs: 0 };
    const worked = queue.work(({ signal }) => once(signal, "abort"), options);
    await queue.enqueue({}, { id: "a", key: "k" });
    await vi.waitFor(async () => {
      expect((await jobs("list", "trips")).stdout).toContain("running");
    }, LONG_TIMEOUT_MS);
    await queue.enqueue({}, { id: "b", delayMs: 90_000 });
    await queue.enqueue({}, { id: "c", at: new Date("2100-01-01") });
    await queue.enqueue({}, { id: "d" });
    expect((await jobs("list", "trips")).stdout.trimEnd().split("\n")).toEqual([
      expect.stringMatching(/^JOB +STATE +ATTEMPTS +PROCESS +KEY$/),
      expect.stringMatching(new RegExp(`^a +running for \\d+ m?s +1 +${process.pid}@\\S+ +k$`)),
      expect.stringMatching(/^b +due in \d+ s +0 +- +-$/),
      expect.stringMatching(/^c +due at 2100-01-01T00:00:00.000Z +0 +- +-$/),
      expect.stringMatching(/^d +waiting for \d+ m?s +0 +- +-$/),
    ]);
    expect(await jsonOfJobs("list", "trips")).toMatchObject([
      { id: "a", state: "running", key: "k", process: process.pid, attempts: 1, dueAt: null },
      { id: "b", state: "delayed", process: null, startedAt: null },
      { id: "c", dueAt: "2100-01-01T00:00:00.000Z" },
      { id: "d", state: "waiting" },
    ]);
    expect(await jobs("delete", "trips", "b")).toMatchObject({ stdout: 'Deleted the job "b".\n' });
    const missing = { code: 1, stdout: "", stderr: 'the job "b" does not exist\n' };
    expect(await jobs("delete", "trips", "b")).toEqual(missing);
    stopping.abort();
    await worked;
  });

  test("a job is shown with its data, progress and result", async () => {
    const queue = client.queue("sums");
    const stopping = new AbortController();
    const worked = queue.work(
      (job) => {
        job.progress(100);
        return { sum: 3 };
      },
      { signal: stopping.signal },
    );
    await queue.enqueue([1, 2], { id: "a" });
    await queue.result("a");
    stopping.abort();
    await worked;

    const { stdout } = await jobs("show", "sums", "a");
    expect(stdout).toMatch(/^State: +done\nData: +\[1,2\]\nProgress: 100\nResult: +{"sum":3}\n/);
    expect(await jsonOfJobs("show", "sums", "a")).toMatchObject({
      result: { sum: 3 },
      error: null,
    });
    expect(await jobs("show", "sums", "b")).toMatchObject({ code: 1, stdout: "" });
  });

  test("a workflow is shown with its steps and waits, and can be sent a signal", async () => {
    const queue = client.queue("orders");
    void queue.work(
      workflow(async (_, flow) => {
        await flow.step("reserve", () => Uint8Array.of(1));
        await flow.step("mail", (step) => step.fail("no\naddress")).catch(() => undefined);
        await flow.receive("coupon", { timeoutMs: 0 });
        return [await flow.receive("paid"), await flow.receive("paid")];
      }),
    );
    await queue.enqueue(null, { id: "a" });
    const listed = async () => (await jobs("list", "orders")).stdout;
    await expect
      .poll(listed, { timeout: LONG_TIMEOUT_MS })
      .toMatch(/delayed for \d+ m?s by receive "paid"/);
    const send = (...args: readonly string[]) => jobs("send", "orders", "a", "paid", ...args);

    const { stdout } = await jobs("show", "orders", "a");
    const shown = stdout.replaceAll(/[\d-]+T[\d:.]+Z/g, "DATE").replaceAll(/\d+ m?s\b/g, "TIME");
    expect(shown).toContain(String.raw`
Steps:    DATE step "reserve": done after TIME {"$bytes":"AQ=="}
          DATE step "mail": failed after TIME (1 failed attempt: no\naddress)
          DATE receive "coupon": timed out after TIME
          DATE receive "paid": waiting
`);
    expect(await jsonOfJobs("show", "orders", "a")).toHaveProperty("steps.0.result.$bytes", "AQ==");
    expect(await send("{")).toMatchObject({ code: 2, stdout: "" });
    for (const args of [["1", "--signal-id", "e"], ["2", "--signal-id", "e"], []])
      expect((await send(...args)).stdout).toBe('Sent the signal to the job "a".\n');
    expect(await queue.result("a")).toEqual([1, null]);
    expect((await jobs("show", "orders", "a")).stdout).toMatch(/receive "paid#2": done after /);
    expect(await send("--json")).toMatchObject({ code: 1, stdout: '{"sent":false}\n' });
  });

  test("a command for a queue that does not exist names those that exist, and creates none", async () => {
    await client.queue("known").configure({});
    const before = await jsonOfJobs("list");
    for (const action of ["list", "pause"])
      expect(await jobs(action, "knwon")).toEqual({
        code: 1,
        stdout: "",
        stderr: expect.stringMatching(
          /^there is no queue "knwon": the queues are .*known/,
        ) as string,
      });
    expect(await jsonOfJobs("list")).toEqual(before);
  });

  test("dead letters are listed with their reasons, and run again unless the queue is paused", async () => {
    const queue = client.queue("mail");
    await queue.configure({});
    expect((await jobs("dead", "mail")).stdout).toBe('The queue "mail" has no dead letters.\n');
    const stopping = new AbortController();
    const worked = queue.work((job) => job.deadLetter("no\naddress"), { signal: stopping.signal });
    for (const id of ["a", "b", "c"]) await queue.enqueue({ of: id }, { id });
    for await (const { id } of queue.deadLetters()) if (id === "c") break;
    stopping.abort();
    await worked;
    const [headings, line] = (await jobs("dead", "mail")).stdout.split("\n");
    expect(headings).toMatch(/^JOB +ATTEMPTS +DIED AT +REASON$/);
    expect(line).toMatch(/^a +1 +20\d\d-\S+Z +no\\naddress$/);
    const endedAt = expect.stringMatching(/^20\d\d-\S+Z$/) as string;
    const first = { id: "a", data: { of: "a" }, error: "no\naddress", attempts: 1, endedAt };
    expect(await jsonOfJobs("dead", "mail")).toMatchObject([first, { id: "b" }, { id: "c" }]);

    expect((await jobs("redrive", "mail", "a")).stdout).toContain('"mail" runs 1 job again');
    expect(await jobs("redrive", "mail", "a")).toMatchObject({ code: 1, stdout: "" });
    expect(await jsonOfJobs("pause", "mail")).toEqual({ isPaused: true });
    expect((await jobs("redrive", "mail")).stdout).toContain("runs 2 jobs again");
    expect((await jobs("list")).stdout).toMatch(/^mail +paused +3 +0 +0 +0 +0 /m);
    expect((await jobs("resume", "mail")).stdout).toBe('The queue "mail" starts jobs again.\n');
    expect((await jobs("list")).stdout).toMatch(/^mail +no workers +3 /m);
  });

  test("all dead letters are deleted at once, and those of workflows that were not undone only with --workflows", async () => {
    const queue = client.queue("tours");
    await queue.configure({ maxAttempts: 1 });
    const stopping = new AbortController();
    const run = workflow((_, flow) => flow.step("hotel", fail, { undo: fail }));
    const worked = queue.work(
      (job, tx) => (job.id === "c" ? run(job, tx) : job.deadLetter("no address")),
      { signal: stopping.signal, wrapsWorkflow: true },
    );
    for (const id of ["a", "b", "c"]) await queue.enqueue({}, { id });
    let count = 0;
    for await (const _ of queue.deadLetters()) if ((count += 1) === 3) break;
    stopping.abort();
    await worked;

    const { code, stdout } = await jobs("delete-dead", "tours");
    expect(code).toBe(0);
    expect(stdout.split("\n")).toEqual([
      'Deleted 2 dead letters of the queue "tours".',
      expect.stringMatching(
        /^Not deleted: 1 dead letter of workflows, .* add --workflows /,
      ) as string,
      "",
    ]);
    expect(await jsonOfJobs("dead", "tours")).toMatchObject([{ id: "c" }]);
    expect(await jsonOfJobs("delete-dead", "tours", "--workflows")).toEqual({
      deleted: 1,
      kept: 0,
    });
    expect(await jobs("delete-dead", "tuors")).toMatchObject({ code: 1, stdout: "" });
  });
});

test("the command line lists and ends subscriptions, and empties and removes a queue", async () => {
  const client = Client.connect(endpoints.split(","));
  await client.topic("news").subscribe("old");
  await client.topic("news").publish({});
  await client.close();
  expect((await jobs("subscriptions")).stdout).toMatch(/^TOPIC +QUEUE\nnews +old\n$/);
  expect(await jobs("unsubscribe", "news", "odl")).toMatchObject({ code: 1 });
  expect(await jsonOfJobs("unsubscribe", "news", "old")).toEqual({ deleted: true });
  expect((await jobs("empty", "old")).stdout).toBe('Deleted 1 job of the queue "old".\n');
  expect((await jobs("destroy", "old")).stdout).toBe('Destroyed the queue "old".\n');
  expect(await jobs("destroy", "old")).toMatchObject({ code: 1, stdout: "" });
});

function schedules(...args: readonly string[]): ReturnType<typeof quorate> {
  return quorate("schedules", ...args, "--endpoints", endpoints);
}

describe("quorate schedules", () => {
  test("the list shows the next occurrence of each schedule, which the leader has computed", async () => {
    expect(await schedules()).toEqual({ code: 0, stdout: "There are no schedules.\n", stderr: "" });
    const client = Client.connect(endpoints.split(","));
    await client.schedule("yearly", { cron: "0 12 24 12 *", timeZone: "Asia/Tokyo", queue: "q" });
    await vi.waitFor(async () => {
      expect((await schedules()).stdout).toMatch(/ \d{4}-12-24T03:00Z +-\n$/);
    }, LONG_TIMEOUT_MS);
    const [headings, line] = (await schedules()).stdout.split("\n");
    expect(headings).toMatch(/^SCHEDULE +CRON +TIME ZONE +QUEUE +LAST +NEXT +SKIPPED$/);
    expect(line).toMatch(/^yearly +0 12 24 12 \* +Asia\/Tokyo +q +- +\d{4}-12-24T03:00Z +-$/);
    const listed: unknown = JSON.parse((await schedules("--json")).stdout);
    expect(listed).toMatchObject([{ name: "yearly", overlap: "skip", last: null }]);
    expect(await schedules("delete", "yearly")).toMatchObject({ code: 0 });
    expect(await schedules("delete", "yearly")).toMatchObject({ code: 1 });
    await client.close();
    expect((await schedules("--json")).stdout).toBe("[]\n");
  });
});

test("every member answers a local read on its own", async () => {
  const { index } = (await json("put", "everywhere", "yes")) as { index: number };
  for (const endpoint of addresses.values()) {
    await expect
      .poll(async () => await appliedAt(endpoint), { timeout: LONG_TIMEOUT_MS })
      .toBeGreaterThanOrEqual(index);
    const { stdout } = await quorate("kv", "get", "everywhere", "--local", "--endpoints", endpoint);
    expect(stdout).toBe("yes");
  }
});

async function appliedAt(endpoint: string): Promise<number> {
  const { stdout } = await quorate("status", "--json", "--endpoints", endpoint);
  const [report] = JSON.parse(stdout) as [{ lastApplied: number }];
  return report.lastApplied;
}

test("quorate status prints one row per endpoint, also for an unreachable one", async () => {
  const free = `127.0.0.1:${await freePorts()}`;
  const at = `${endpoints},${free}`;
  const { code, stdout } = await new Program("status", "--endpoints", at).ended;
  const lines = stdout.trimEnd().split("\n");
  expect(lines[0]).toMatch(
    /^MEMBER +ADDRESS +ROLE +TERM +LEADER +COMMIT +APPLIED +LOG +SNAPSHOT +DISK +VERSION$/,
  );
  const [, leader = ""] = / leader +\d+ +(n\d) /.exec(stdout) ?? [];
  for (const [position, [id, address]] of [...addresses].entries()) {
    const role = id === leader ? "leader" : "follower";
    const row = `^${id} +${address} +${role} +\\d+ +${leader} +\\d+ +\\d+ +1-\\d+ +(none|at \\d+) +\\d+ MB, .+ free +\\d+\\.\\d+\\.\\S+$`;
    expect(lines[1 + position]).toMatch(new RegExp(row));
  }
  expect(lines[4]).toMatch(new RegExp(`^- +${free} +unreachable \\(RAFT_CONNECTION_LOST: .*ECONN`));
  expect(code).toBe(0);
});

test("quorate status --json prints an array with one object per endpoint", async () => {
  const free = `127.0.0.1:${await freePorts()}`;
  const at = `${endpoints},${free}`;
  const { stdout } = await quorate("status", "--json", "--endpoints", at);
  const reports = JSON.parse(stdout) as { id?: string; role?: string; currentTerm?: number }[];
  const leader = reports.find(({ role }) => role === "leader");
  expect(reports).toMatchObject([
    ...[...addresses].map(([id, address]) => ({
      endpoint: address,
      reachable: true,
      disk: { usedBytes: expect.any(Number), freeBytes: expect.any(Number) },
      id,
      currentTerm: leader?.currentTerm,
      leader: { id: leader?.id },
      firstIndex: 1,
    })),
    { endpoint: free, reachable: false, error: { code: "RAFT_CONNECTION_LOST" } },
  ]);
});

test("without a cluster, kv fails after its timeout and status fails at once", async () => {
  const nowhere = ["--endpoints", endpointsFrom(await freePorts())];
  const put = await new Program("kv", "put", "k", "v", "--timeout", "300", ...nowhere).ended;
  expect(put).toMatchObject({ code: 1, stdout: "" });
  expect(put.stderr).toMatch(/^RAFT_TIMEOUT: .*ECONNREFUSED/);
  expect(put.stderr).not.toContain("unknown");
  const get = await quorate("kv", "get", "k", "--json", "--timeout", "300", ...nowhere);
  expect(JSON.parse(get.stdout)).toMatchObject({
    error: {
      code: "RAFT_TIMEOUT",
      message: expect.stringContaining("ECONNREFUSED") as string,
      outcome: "rejected",
    },
  });
  expect(get.code).toBe(1);
  expect(await quorate("status", "--timeout", "60000", ...nowhere)).toMatchObject({ code: 1 });
});
