/** Tests of `quorate export` and `import`, and of backups in pipes and folders. */

import { execFile, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { readdirSync, readFileSync, statSync, utimesSync, writeFileSync } from "node:fs";
import { createConnection, createServer } from "node:net";
import { join } from "node:path";
import { pipeline } from "node:stream";
import { buffer, text } from "node:stream/consumers";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { gzipSync, zstdCompressSync } from "node:zlib";
import { expect, onTestFinished, test, vi } from "vitest";
import { connect, workflow, type Client } from "../../../../src/index.ts";
import { partsOf } from "../../../../src/store/client/client.ts";
import { scheduleCommand } from "../../../../src/store/jobs/client/schedules.ts";
import { exportBackup, importFile } from "../../../../src/tools/admin/index.ts";
import {
  clusterArguments,
  freePorts,
  PROGRAM,
  quorate,
  startMember,
  temporaryFolder,
} from "../support.ts";

interface Store {
  readonly db: Client;
  readonly folder: string;
  /** The options of a command. */
  readonly at: readonly string[];
}

async function startStore(given?: string, givenPort?: number): Promise<Store> {
  const [folder, port] = [given ?? (await temporaryFolder()), givenPort ?? (await freePorts())];
  const [args = []] = clusterArguments(folder, port, ["n1"]);
  await startMember(...args).shows(/ leader in term /);
  const db = connect({ endpoints: [`127.0.0.1:${port}`] });
  onTestFinished(() => db.close());
  return { db, folder, at: ["--endpoints", `127.0.0.1:${port}`] };
}

/** Runs a command in a process of its own, with this standard input. */
async function piped(
  input: Buffer | string,
  ...args: readonly string[]
): Promise<{ code: unknown; stdout: Buffer; stderr: string }> {
  const child = spawn(process.execPath, [PROGRAM, ...args]);
  child.stdin.end(input);
  const [stdout, stderr, [code]] = await Promise.all([
    buffer(child.stdout),
    text(child.stderr),
    once(child, "close"),
  ]);
  return { code, stdout, stderr };
}

/** Returns the lines of an export of a store, without its first and its last one. */
async function linesOf({ folder, at }: Store, prefix?: string): Promise<readonly string[]> {
  const path = join(folder, "backup");
  expect(await quorate("backup", path, "--force", ...at)).toMatchObject({ code: 0 });
  const lines: string[] = [];
  for await (const line of exportBackup(path, { prefix, skipWorkflows: true })) lines.push(line);
  return lines.slice(1, -1);
}

const lasting = async (store: Store): Promise<string[]> =>
  (await linesOf(store)).filter((line) => !/expiresAt|"skipped"/.test(line));

function fileWith({ folder }: Store, lines: readonly (object | string)[], header = {}): string {
  const all = [{ type: "header", format: 1, ...header }, ...lines, { type: "end" }];
  const path = join(folder, "export");
  writeFileSync(
    path,
    all.map((line) => (typeof line === "string" ? line : JSON.stringify(line))).join("\n"),
  );
  return path;
}

async function addDeadLetter({ db }: Store, data: string): Promise<void> {
  const [mail, stop] = [db.queue("mail"), new AbortController()];
  await mail.enqueue(data, { id: "a" });
  const working = mail.work((job) => job.deadLetter("no such address"), { signal: stop.signal });
  await expect(mail.result("a")).rejects.toThrow("no such address");
  stop.abort();
  await working;
}

const keys = (count: number): object[] =>
  Array.from({ length: count }, (_, at) => ({ type: "key", key: `k${at}`, value: at }));

test("keys, lifetimes, jobs and schedules go through a pipe into another cluster", async () => {
  const [from, to] = [await startStore(), await startStore()];
  const { db } = from;
  const values = {
    "line\nbreak\u2028": { bytes: Uint8Array.of(0, 255), date: new Date(0), $date: "no date" },
    "\u{1F600}": null,
    "\uFFFD": [{ $bytes: "AA==" }],
    large: "\0".repeat(150_000),
    deep: JSON.parse("[".repeat(100) + "]".repeat(100)) as [],
  };
  for (const [key, value] of Object.entries(values)) await db.put(key, value);
  await db.put("\u{1F600} ends", 1, { ttlMs: 600_000 });
  await db.put("\uFFFD ends", 1, { ttlMs: 600_000 });
  await db.put("leased", 1, { lease: await db.grantLease({ ttlMs: 60_000 }) });
  await db.lock("door").acquire();
  const mail = db.queue("mail");
  for (const id of ["c", "a", "b"]) await mail.enqueue({ id }, { id, key: "ann", maxAttempts: 2 });
  const at = new Date("2100-01-01T00:00:00Z");
  await mail.enqueue(null, { id: "later", at, priority: "high", group: "shop" });
  await db.schedule("yearly", { cron: "0 0 1 1 *", timeZone: "Asia/Tokyo", queue: "mail" });
  await db.schedule("daily", { everyMs: 86_400_000, queue: "mail", data: [1] });
  const orders = db.queue("orders");
  await orders.enqueue(null, { id: "waits" });
  void orders.work(workflow((_, flow) => flow.receive("paid")));
  await expect.poll(() => orders.get("waits")).toMatchObject({ state: "delayed" });

  const exported = await piped("", "export", "--skip-workflows", ...from.at);
  expect(exported.stderr).toBe(
    'Left out "waits" in "orders", which is a started workflow.\n' +
      "Exported 7 keys, 4 jobs, 0 dead letters and 2 schedules.\nLeft out 1 key of leases, 1 lock and 1 started workflow.\n",
  );
  const imported = await piped(exported.stdout, "import", "-", ...to.at);
  expect(String(imported.stdout) + imported.stderr).toBe(
    "Imported 7 keys, 4 jobs and 2 schedules.\n",
  );

  for (const [key, value] of Object.entries(values))
    expect((await to.db.get(key)).value).toEqual(value);
  for (const key of ["\u{1F600} ends", "\uFFFD ends"])
    expect((await to.db.get(key)).expiresInMs).toBeGreaterThan(500_000);
  const lines = await lasting(to);
  expect(lines).toEqual(await lasting(from));
  const jobs = lines
    .map((line) => JSON.parse(line) as Record<string, unknown>)
    .filter(({ type }) => type === "job");
  expect(jobs).toMatchObject([
    { id: "c", maxAttempts: 2 },
    { id: "a" },
    { id: "b" },
    { id: "later", at: at.toISOString(), priority: "high" },
  ]);
});

/** Runs the first attempt of `count` jobs, which fails. Returns their idempotency keys by their data. */
async function keysOfJobs({ db }: Store, count: number): Promise<Record<string, string>> {
  const [found, stop] = [{} as Record<string, string>, new AbortController()];
  await db.queue<string>("pay").work(
    (job) => {
      found[job.data] = job.idempotencyKey;
      if (Object.keys(found).length === count) stop.abort();
      return job.deadLetter("the process has died");
    },
    { signal: stop.signal },
  );
  return found;
}

test("a job keeps its idempotency key through an export and an import", async () => {
  const [from, to] = [await startStore(), await startStore()];
  const pay = from.db.queue("pay");
  await pay.enqueue("with an id", { id: "order-7" });
  await pay.enqueue("without an id");
  for (const data of ["old", "replaced"]) await pay.enqueue(data, { key: "k", replace: true });
  await from.db.topic("paid").subscribe("pay");
  await from.db.topic("paid").publish("message", { id: "event-1" });
  const before = await keysOfJobs(from, 4);
  await pay.redrive({ id: "order-7" });

  await importFile(to.db, await exportOf(from), { redrive: true });

  expect(await keysOfJobs(to, 4)).toEqual(before);
});

test("an export refuses started workflows, or leaves out all that depends on them", async () => {
  const [from, to] = [await startStore(), await startStore()];
  const [runs, pay] = [from.db.queue("runs"), from.db.queue("pay")];
  void from.db.queue("mail").work((job) => job.deadLetter("no"));
  void runs.work(
    workflow(async (_, flow) => {
      await Promise.all(
        ["pay", "mail"].map((queue) => flow.child(queue, queue, 1, { id: "child" })),
      );
    }),
  );
  for (const id of ["may", "june"]) await runs.enqueue(id, { id, key: "shop" });
  await pay.enqueue(2, { id: "unrelated" });
  await expect.poll(() => from.db.queue("mail").get("child")).toMatchObject({ state: "dead" });

  await expect(exportOf(from)).rejects.toThrow(/"may" in "runs".*--skip-workflows/);
  const lines = await linesOf(from);
  const counts = await importFile(to.db, fileWith(to, lines), { redrive: true });

  expect(counts.jobs).toBe(1);
  expect((await to.db.queue("pay").list()).jobs).toMatchObject([{ id: "unrelated" }]);
  expect(lines.toSorted().map((line): unknown => JSON.parse(line))).toMatchObject([
    { type: "job" },
    { queue: "mail", reason: 'is a child of "may" in "runs"' },
    { queue: "pay", reason: 'is a child of "may" in "runs"' },
    { data: "june", reason: 'waits for the key of "may" in "runs"' },
    { data: "may", reason: "is a started workflow" },
  ]);
});

test("an export leaves out the jobs behind a skipped one, and says if a workflow was cancelled", async () => {
  const from = await startStore();
  const [runs, pay, stop] = [from.db.queue("runs"), from.db.queue("pay"), new AbortController()];
  for (const id of ["a", "b"]) await pay.enqueue(1, { id, key: "ann" });
  const working = runs.work(
    workflow(async (id, flow) => {
      await flow.child("pay", "pay", 1, { id: id as string, key: "ann" });
    }),
    { signal: stop.signal },
  );
  for (const id of ["c", "d"]) {
    await runs.enqueue(id, { id });
    await expect.poll(() => pay.get(id)).toBeDefined();
  }
  stop.abort();
  await working;
  await runs.cancel("d");
  await pay.enqueue(1, { id: "e", key: "ann" });

  const lines = (await linesOf(from)).map((line): unknown => JSON.parse(line));

  for (const line of [
    { id: "b", type: "job" },
    { id: "d", reason: "is a cancelled workflow" },
    { id: "e", reason: 'waits for the key of "c" in "pay"' },
  ])
    expect(lines).toContainEqual(expect.objectContaining(line));
});

test("jobs that wait for a key keep their order, even if they were added at the same time", async () => {
  const store = await startStore();
  const mail = store.db.queue("mail");
  await mail.enqueue("running", { id: "e", key: "ann" });
  const [started, finish] = [new AbortController(), new AbortController()];
  const hold = async (): Promise<void> => {
    started.abort();
    if (!finish.signal.aborted) await once(finish.signal, "abort");
  };
  const working = mail.work(hold, { signal: finish.signal });
  await once(started.signal, "abort");
  await store.db.transaction((tx) => {
    for (const id of ["d", "b", "f", "c", "a"]) tx.enqueue("mail", id, { id, key: "ann" });
  });
  const lines = await linesOf(store);
  finish.abort();
  await working;
  expect(lines.map((line) => (JSON.parse(line) as { data: string }).data).join("")).toBe(
    "runningdbfca",
  );
});

test("an export closes the backup (only Linux: needs /proc)", async () => {
  const store = await startStore();
  await store.db.put("large", "x".repeat(500_000));

  await linesOf(store);

  const { dev, ino } = statSync(join(store.folder, "backup"));
  const open = readdirSync("/proc/self/fd").map((name) =>
    statSync(`/proc/self/fd/${name}`, { throwIfNoEntry: false }),
  );
  expect(open.filter((file) => file?.dev === dev && file.ino === ino)).toEqual([]);
});

test("data that is not one line of JSON is exported as a reader gets it, and forges no line", async () => {
  const store = await startStore();
  const { calls } = partsOf(store.db).leases;
  const forged = '1}\n{"type":"key","key":"forged","value":1';
  for (const [id, data] of Object.entries({ a: forged, b: '{\n"z": 1, "a": 2}' }))
    await calls.call({ type: "enqueue", queue: "mail", id, data });
  const schedule = scheduleCommand("daily", { everyMs: 86_400_000, queue: "mail" });
  await calls.call({ ...schedule, data: forged });

  const lines = await linesOf(store);

  const data = lines.map((line) => JSON.stringify((JSON.parse(line) as { data: unknown }).data));
  expect(data).toEqual([JSON.stringify(forged), '{"z":1,"a":2}', JSON.stringify(forged)]);
});

test("a value with a line break or a long number is exported as a reader gets it", async () => {
  const store = await startStore();
  const { calls } = partsOf(store.db).leases;
  const texts = ['{\n"z":1,\r"a":2}', "[12345678901234567890]", String.raw`{"\u0024bytes":"AA=="}`];
  for (const [at, json] of texts.entries())
    await calls.call({ type: "put", key: `k${at}`, value: { json } });

  const lines = await linesOf(store);

  expect(lines.map((line) => line.slice(line.indexOf('"value":')))).toEqual([
    '"value":{"a":2,"z":1}}',
    '"value":[12345678901234567000]}',
    '"value":{"$$bytes":"AA=="}}',
  ]);
});

test("values pass through kv put and kv get unchanged", async () => {
  const { db, at } = await startStore();
  const values = ["\uFEFFtwo\r\nlines é\n", "", "-", Uint8Array.of(0x89, 0, 0xff, 10)];
  for (const value of values) {
    const bytes = Buffer.from(value);
    expect(await piped(bytes, "kv", "put", "k", "-", ...at)).toMatchObject({ code: 0 });
    expect((await db.get("k")).value).toEqual(value);
    expect((await piped("", "kv", "get", "k", ...at)).stdout).toEqual(bytes);
  }

  const expectation = ["--expect-absent", "--json-value"];
  await piped('\uFEFF{"a":1}\r\n', "kv", "cas", "j", "-", ...expectation, ...at);
  expect((await db.get("j")).value).toEqual({ a: 1 });
  const large = await piped("x".repeat(2 ** 20 + 1), "kv", "put", "k", "-", ...at);
  expect([large.code, large.stderr]).toEqual([2, expect.stringContaining("1048576")]);
});

test("bytes that are not plain base64, or have other fields, are refused with their place", async () => {
  const store = await startStore();
  for (const [json, problem] of [
    ['{"$bytes":"data:image/png;base64,AAEC"}', "must be base64"],
    ['[{"\\u0024bytes":"AA EC"}]', "must be base64"],
    ['{"$bytes":5}', "must be base64"],
    ['{"a":{"$bytes":"AAEC","name":"a.png"}}', "must have no other field"],
  ] as const) {
    const file = fileWith(store, [`{"type":"key","key":"k","value":${json}}`]);
    await expect(importFile(store.db, file)).rejects.toThrow(new RegExp(`^line 2 .*${problem}`));
    const put = await quorate("kv", "put", "k", json, "--json-value", ...store.at);
    expect([put.code, put.stderr]).toEqual([2, expect.stringContaining(problem)]);
  }
  expect((await store.db.get("k")).value).toBeUndefined();
});

test("a file of another kind is named as such, and the advice for it works (not Windows: gzip)", async () => {
  const { db, folder, at } = await startStore();
  await db.put("k", "v");
  const [backup, path] = [join(folder, "backup"), join(folder, "file")];
  await quorate("backup", backup, ...at);
  const [saved, exported] = [readFileSync(backup), (await piped("", "export", ...at)).stdout];
  const etcd = '{"header":{"cluster_id":14841639068965178418},"kvs":[{"key":"YQ=="}]}';
  const errorOf = async (content: Buffer | string, ...command: readonly string[]) => {
    writeFileSync(path, content);
    return (await quorate(...command, path, ...at)).stderr;
  };

  const gzip = /is compressed with gzip: unpack it first, with "gzip -dc"/;
  expect(await errorOf(gzipSync(saved), "backup", "--check")).toMatch(gzip);
  expect(await errorOf(gzipSync(exported), "import")).toMatch(gzip);
  expect(await errorOf(zstdCompressSync(saved), "export", "--backup")).toContain('"zstd -dc"');
  expect(await errorOf(exported, "backup", "--check")).toContain('"quorate import"');
  expect(await errorOf(saved, "import")).toContain('"quorate export --backup"');
  expect(await errorOf(etcd, "import")).toContain("is the JSON of etcdctl");
  expect(await errorOf(etcd.replaceAll("{", "{\n "), "import")).toContain("is the JSON of etcdctl");
  expect(await errorOf("key,value\na,1", "import")).toContain('must be {"type":"header"');
  expect(await errorOf(Buffer.from(`\uFEFF${etcd}`, "utf16le"), "import")).toContain("not UTF-8");

  const unpacked = execFileSync("gzip", ["-dc"], { input: gzipSync(saved) });
  const converted = await piped(unpacked, "export", "--backup", "-");
  expect(await piped(converted.stdout, "import", "-", ...at)).toMatchObject({ code: 0 });
});

test("an import keeps the schedules of a cluster, but refuses misleading ones in a file of your own", async () => {
  const store = await startStore();
  const times = { cron: "0 12 * * ? *", timeZone: "BST" };
  const lines = [{ type: "schedule", name: "old", queue: "mail", ...times }];
  await expect(importFile(store.db, fileWith(store, lines))).rejects.toThrow(/^line 2 .*AWS/);

  await importFile(store.db, fileWith(store, lines, { clusterUid: "other" }));

  expect(await store.db.listSchedules()).toMatchObject([times]);
});

test("an export of version 0.3.0 is imported", async () => {
  const { db } = await startStore();

  await importFile(
    db,
    fileURLToPath(new URL("../../../formats/refused/export.jsonl", import.meta.url)),
  );

  expect((await db.range()).entries.filter(({ key }) => !key.startsWith("_"))).toMatchObject([
    { key: "json", value: { bytes: Uint8Array.of(0, 255), date: new Date("2030-01-31T12:00Z") } },
    { key: "passing", value: 1, expiresInMs: expect.any(Number) },
    { key: "seats/owners/A1", value: "ann" },
    { key: "text", value: "grüße" },
  ]);
  expect(await db.queue("mail").get("waiting")).toMatchObject({ state: "waiting", data: "hello" });
  expect(await db.listSchedules()).toMatchObject([{ name: "yearly", cron: "0 3 1 1 *" }]);
});

test("an import reads a pipe that has a name", async () => {
  const store = await startStore();
  const script = 'cat "$0" | "$@"';
  const command = [process.execPath, PROGRAM, "import", "/dev/stdin", ...store.at];
  await promisify(execFile)("sh", ["-c", script, fileWith(store, keys(1)), ...command]);
  expect((await store.db.get("k0")).value).toBe(0);
});

test("an import that is interrupted goes on, and adds nothing again that has gone meanwhile", async () => {
  const store = await startStore();
  const { db } = store;
  const path = fileWith(store, [{ type: "job", queue: "mail", id: "a", data: 1 }, ...keys(1200)]);
  await expect(
    importFile(db, path, { onProgress: (line) => expect(line).toBeLessThan(500) }),
  ).rejects.toThrow("500");
  await Promise.all([db.delete("k0"), db.queue("mail").cancel("a")]);
  expect(await importFile(db, path)).toMatchObject({ keys: 700, jobs: 0, repeated: 501 });
  expect((await db.get("k0")).value).toBeUndefined();
  expect(await linesOf(store)).toHaveLength(1199);
  expect(await linesOf(store, "k119")).toHaveLength(11);
});

test("an import is rejected only as long as it has changed nothing", async () => {
  const store = await startStore();
  const { db } = store;
  await db.queue("mail").configure({ maxWaiting: 1 });
  await db.queue("mail").enqueue(1);
  const job = { type: "job", queue: "mail", data: 1 };

  const [full, partly] = [
    { code: "RAFT_LIMIT_REACHED", outcome: "rejected" },
    { outcome: "unknown" },
  ];
  await expect(importFile(db, fileWith(store, [job]))).rejects.toMatchObject(full);
  await expect(importFile(db, fileWith(store, [...keys(1), job]))).rejects.toMatchObject(partly);
});

test("an import keeps what exists unless it overwrites, and skips expired keys", async () => {
  const store = await startStore();
  const { db } = store;
  await db.put("k0", "newer");
  const expired = { type: "key", key: "old", value: 1, expiresAt: "2020-01-01T00:00:00Z" };
  const path = fileWith(store, [...keys(2), expired]);
  expect(await importFile(db, path)).toMatchObject({ keys: 1, kept: 1, expired: 1 });
  expect((await db.get("k0")).value).toBe("newer");
  await importFile(db, path, { overwrite: true });
  expect((await db.range({ prefix: "k" })).entries).toMatchObject([{ value: 0 }, { value: 1 }]);
  expect((await db.get("old")).value).toBeUndefined();
});

test("an import keeps a key that exists among many new ones, and writes all others", async () => {
  const store = await startStore();
  await store.db.put("k700", "newer");

  const counts = await importFile(store.db, fileWith(store, keys(1700)));

  expect(counts).toMatchObject({ keys: 1699, kept: 1 });
  expect((await store.db.get("k700")).value).toBe("newer");
  expect(await linesOf(store)).toHaveLength(1700);
});

const twin = (value: string) => ({ type: "key", key: "twin", value });

test.each([0, 600])(
  "of a key that a file has twice, %i lines apart, the first counts",
  async (gap) => {
    const store = await startStore();
    const expired = { ...twin("expired"), expiresAt: "2020-01-01T00:00:00Z" };
    const path = fileWith(store, [expired, twin("first"), ...keys(gap), twin("second")]);

    expect(await importFile(store.db, path)).toMatchObject({ keys: gap + 1, kept: 1, expired: 1 });

    expect((await store.db.get("twin")).value).toBe("first");
  },
);

test("an import checks the migration of a row that follows keys with many prefixes", async () => {
  const store = await startStore();
  const names = Array.from({ length: 10_001 }, (_, id) => `users/${id}/name`);
  const row = { type: "key", key: "shop/orders/1", value: {}, migration: "other" };
  const path = fileWith(store, [...names.map((key) => ({ type: "key", key, value: "" })), row]);

  await expect(importFile(store.db, path)).rejects.toMatchObject({
    code: "RAFT_VERSION_MISMATCH",
    outcome: "rejected",
  });

  expect(await linesOf(store)).toEqual([]);
});

test("an export needs the temporary folder only for jobs, and says how to choose another", async () => {
  const store = await startStore();
  await store.db.put("key", 1);
  const choose = (name: string) =>
    ["TMPDIR", "TEMP"].forEach((variable) => vi.stubEnv(variable, join(store.folder, name)));
  onTestFinished(() => void vi.unstubAllEnvs());
  choose("missing");
  expect(await linesOf(store)).toHaveLength(1);
  await store.db.queue("mails").enqueue(0);

  await expect(linesOf(store)).rejects.toMatchObject({
    code: "RAFT_STORAGE_FAILED",
    message: expect.stringContaining("set TMPDIR"),
  });

  choose("");
  expect(await linesOf(store)).toHaveLength(2);
});

test("an import keeps a job whose id exists in the cluster or earlier in the file, even if it overwrites", async () => {
  const store = await startStore();
  const queue = store.db.queue("mails");
  await queue.enqueue(0, { id: "a" });
  const jobs = ["a", "b", "b"].map((id, at) => ({ type: "job", queue: "mails", id, data: at + 1 }));

  const counts = await importFile(store.db, fileWith(store, jobs), { overwrite: true });

  expect(counts).toMatchObject({ jobs: 1, kept: 2 });
  expect((await queue.list()).jobs.map(({ data }) => data)).toEqual([0, 2]);
});

test("an import keeps values that are too large for one transaction together", async () => {
  const store = await startStore();
  for (let at = 0; at < 20; at += 1) await store.db.put(`k${at}`, "x".repeat(1_000_000));
  expect(await importFile(store.db, fileWith(store, keys(21)))).toMatchObject({
    keys: 1,
    kept: 20,
  });
});

test("dead letters are exported, and imported only as waiting jobs", async () => {
  const store = await startStore();
  await addDeadLetter(store, "hello");
  const lines = await linesOf(store);
  expect(lines.map((line): unknown => JSON.parse(line))).toMatchObject([
    { type: "dead-letter", queue: "mail", id: "a", error: "no such address", data: "hello" },
  ]);
  const path = fileWith(
    store,
    lines.map((line) => line.replace("mail", "post")),
  );
  expect(await importFile(store.db, path)).toMatchObject({ jobs: 0, deadLetters: 1 });
  expect(await importFile(store.db, path, { redrive: true })).toMatchObject({ jobs: 1 });
  expect(await store.db.queue("post").get("a")).toMatchObject({ state: "waiting", data: "hello" });
});

test("neither redrive nor an import runs a dead letter that a later job has replaced", async () => {
  const store = await startStore();
  const [mail, stop] = [store.db.queue("mail"), new AbortController()];
  const working = mail.work((job) => job.deadLetter("no"), { signal: stop.signal });
  const ids = [];
  for (const data of ["old", "new"]) {
    const { id } = await mail.enqueue(data, { key: "ann", replace: true });
    await expect(mail.result(id)).rejects.toThrow("no");
    ids.push(id);
  }
  stop.abort();
  await working;

  const lines = (await linesOf(store)).map((line) => line.replace('"mail"', '"post"'));
  await importFile(store.db, fileWith(store, lines), { redrive: true });
  const { stdout } = await quorate("jobs", "redrive", "mail", ...store.at);

  expect((await store.db.queue("post").list()).jobs).toMatchObject([{ data: "new" }]);
  expect(stdout).toContain(`1 job again.\nSkipped: a later job has replaced "${ids[0]}"`);
});

test("an import names a bad line, and changes nothing", async () => {
  const store = await startStore();
  const job = { type: "job", queue: "mail", data: 1 };
  for (const line of [
    "{",
    "[]",
    '{"type":"key","key":"a","value":1234567890123456789}',
    '{"type":"job","queue":"mail","data":{"ids":[-9007199254740993]}}',
    { type: "row" },
    { type: "header", format: 1 },
    { type: "key", key: "a" },
    { type: "key", value: 1 },
    { type: "key", key: "", value: 1 },
    { type: "key", key: "a", value: "x".repeat(2 ** 20 + 1) },
    `{"type":"key","key":"a","value":[${"1e20,".repeat(50_000)}1]}`,
    `{"type":"key","key":"a","value":${"[".repeat(101)}${"]".repeat(101)}}`,
    { type: "key", key: "a", value: 1, expiresAt: 5 },
    { type: "key", key: "a", value: 1, ttlMs: 5 },
    { ...job, queue: 1 },
    { ...job, data: undefined },
    { ...job, priority: "urgent" },
    { ...job, signal: 1 },
    { type: "schedule", name: "a", queue: "mail", cron: "never" },
  ]) {
    await expect(
      importFile(store.db, fileWith(store, [...keys(600), line])),
      JSON.stringify(line).slice(0, 80),
    ).rejects.toMatchObject({
      code: "RAFT_INVALID_COMMAND",
      message: expect.stringMatching(/^line 602 is invalid: /),
    });
  }
  const row = { type: "key", key: "bank/accounts/ann", value: 1, migration: "cents" };
  const path = fileWith(store, [...keys(600), row]);
  await expect(importFile(store.db, path)).rejects.toThrow("line 602: the last migration");
  writeFileSync(path, readFileSync(path, "utf8").replace('{"type":"end"}', ""));
  await expect(importFile(store.db, path)).rejects.toThrow("the file is incomplete");
  expect(await linesOf(store)).toEqual([]);
});

test("a backup goes through pipes, and can be checked", async () => {
  const { db, at } = await startStore();
  await db.put("greeting", "hello");
  const { stdout: backup } = await piped("", "backup", "-", ...at);
  const [folder, port] = [await temporaryFolder(), await freePorts()];
  const path = join(folder, "backup");
  writeFileSync(path, backup);
  expect((await quorate("backup", "--check", path)).stdout).toMatch(
    /intact\.\nIt has 1 key, 0 jobs/,
  );
  writeFileSync(path, backup.subarray(0, -1));
  expect(await quorate("backup", "--check", path)).toMatchObject({ code: 1, stdout: "" });
  expect((await piped("", "backup", "--check", "-")).stderr).toContain(
    "the backup (0 bytes from the standard input) is incomplete",
  );

  const member = ["--id", "n1", "--address", `127.0.0.1:${port}`, "--data", join(folder, "n1")];
  expect(await piped(backup, "bootstrap", "--backup", "-", ...member)).toMatchObject({ code: 0 });
  const restored = await startStore(folder, port);
  expect((await restored.db.get("greeting")).value).toBe("hello");
});

async function backupOf({ at }: Store): Promise<Buffer> {
  const path = join(await temporaryFolder(), "backup");
  expect(await quorate("backup", path, ...at)).toMatchObject({ code: 0 });
  return readFileSync(path);
}

const nameIn = (year: number, suffix = ""): string =>
  `quorate-${year}0101T000000000Z.backup${suffix}`;

test("--keep counts and deletes only intact and killed backups of the same cluster", async () => {
  const [store, namesake] = [await startStore(), await startStore()];
  const [own, other, folder] = [
    await backupOf(store),
    await backupOf(namesake),
    await temporaryFolder(),
  ];
  const [killed, oldest] = [nameIn(2011, ".7.incomplete"), nameIn(2010)];
  const left = {
    notes: own,
    [nameIn(2009)]: other,
    [nameIn(2012)]: own,
    [nameIn(2013)]: other,
    [nameIn(2014)]: own.subarray(0, -1),
    [nameIn(2015)]: "no backup",
    [nameIn(2016, ".7.incomplete")]: other.subarray(0, -1),
  };
  for (const [name, bytes] of Object.entries({
    ...left,
    [oldest]: own,
    [killed]: own.subarray(0, -1),
  })) {
    writeFileSync(join(folder, name), bytes);
    utimesSync(join(folder, name), 0, 0);
  }
  for (const name of ["notes", "missing"])
    expect(await quorate("backup", join(folder, name), "--keep", "2", ...store.at)).toMatchObject({
      code: 2,
      stderr: expect.stringContaining("must be a folder"),
    });

  const { stdout } = await quorate("backup", folder, "--keep", "2", ...store.at);

  expect(readdirSync(folder).toSorted()).toEqual([
    ...Object.keys(left),
    expect.stringMatching(/backup$/),
  ]);
  // The file of a killed backup may be the reason why the disk has no room, so it goes first.
  expect(stdout.trim().split("\n")).toEqual([
    `Deleted ${join(folder, killed)}.`,
    expect.stringContaining("Wrote the state"),
    `Deleted ${join(folder, oldest)}.`,
    expect.stringContaining("Left 5 foreign files"),
  ]);
});

async function tokenIn({ db }: Store): Promise<number> {
  await using held = await db.lock("door").acquire();
  return held.token;
}

async function exportOf(store: Store): Promise<string> {
  const [backup, path] = [join(store.folder, "backup"), join(store.folder, "lines")];
  writeFileSync(backup, await backupOf(store));
  const lines: string[] = [];
  for await (const line of exportBackup(backup)) lines.push(line);
  writeFileSync(path, lines.join("\n"));
  return path;
}

test("neither an export nor an import carries the messages of channels", async () => {
  const store = await startStore();
  const news = store.db.channel("news");
  await news.publish("exported");
  const events = await news.subscribe();

  await importFile(
    store.db,
    fileWith(store, [{ type: "key", key: "_channel/news/a", value: '"imported"' }]),
  );
  await news.publish("new");

  expect((await events.next()).value).toEqual({ type: "message", data: "new" });
  expect(await linesOf(store)).not.toContainEqual(expect.stringContaining("_channel"));
});

test("fencing tokens keep rising over imports, but an import into the same cluster does not raise them", async () => {
  const [first, second] = [await startStore(), await startStore()];
  const path = await exportOf(first);
  await importFile(first.db, path);
  const afterExport = await tokenIn(first);
  expect(afterExport).toBeLessThan(100);

  await importFile(second.db, path);
  const tokens = [afterExport, await tokenIn(second), await tokenIn(second)];
  // The export of a cluster whose clock was far ahead.
  await importFile(second.db, fileWith(second, [], { index: 5e15 }));
  tokens.push(5e15, await tokenIn(second));
  await importFile(first.db, await exportOf(second));
  tokens.push(await tokenIn(first));

  expect(tokens).toEqual([...new Set(tokens)].toSorted((a, b) => a - b));
  await expect(importFile(first.db, fileWith(first, [], { lastToken: "7" }))).rejects.toThrow(
    "line 1 is invalid",
  );
});

test("--keep leaves the files of backups that run at the same time", async () => {
  const port = await freePorts();
  const backup = await backupOf(await startStore(undefined, port));
  const folder = await temporaryFolder();
  const running = "quorate-20200101T000000000Z.backup.7.incomplete";
  const faster = "quorate-20210101T000000000Z.backup";
  writeFileSync(join(folder, running), backup);
  // Another backup ends when this one has begun.
  const proxy = createServer((socket) =>
    pipeline(socket, createConnection(port, "127.0.0.1"), socket, () => undefined),
  ).once("connection", () => writeFileSync(join(folder, faster), backup));
  onTestFinished(() => void proxy.close());
  await once(proxy.listen(port + 1, "127.0.0.1"), "listening");

  await quorate("backup", folder, "--keep", "1", "--endpoints", `127.0.0.1:${port + 1}`);

  expect(readdirSync(folder).toSorted()).toEqual([
    running,
    faster,
    expect.stringMatching(/backup$/),
  ]);
});
