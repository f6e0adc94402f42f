/** Measures inserts per second in three members and in one local SQLite, in turns. `TURNS` and `SECONDS_PER_TURN` make it longer. */

import { fork } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { loadavg, tmpdir } from "node:os";
import { join } from "node:path";
import Database from "better-sqlite3";
import { connect } from "./client.ts";
import { startMember } from "./member.ts";

const SCHEMA = "CREATE TABLE events (id INTEGER PRIMARY KEY, text TEXT)";
const INSERT = "INSERT INTO events (text) VALUES (:text)";
const ARGS = { text: "x".repeat(100) };
const [TURNS, SECONDS] = [Number(process.env.TURNS ?? 7), Number(process.env.SECONDS_PER_TURN ?? 1)];

if (process.argv[2] === "member") await startMember([{ migration: [SCHEMA], transactions: { insert: [INSERT] } }]);
else await compare();

async function compare(): Promise<void> {
  const folder = mkdtempSync(join(tmpdir(), "sqlite-bench-"));
  const endpoints = [1, 2, 3].map((n) => `127.0.0.1:${7310 + n}`);
  const PEERS = endpoints.map((address, n) => `n${n}=${address}`).join();
  const members = endpoints.map((_, n) =>
    fork(import.meta.filename, ["member"], { env: { ...process.env, ID: `n${n}`, PEERS, DATA: join(folder, `n${n}`) }, stdio: "ignore" }),
  );
  const ended = members.map((member) => once(member, "exit"));
  const cluster = connect(endpoints);
  const local = new Database(join(folder, "local.db"));
  try {
    const insert = local.exec(`PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; ${SCHEMA}`).prepare(INSERT);
    await cluster.run("insert", ARGS, { timeoutMs: 60_000 });
    await rateOf(64, () => cluster.run("insert", ARGS), 3);
    const rates: Record<string, number[]> = { "local SQLite": [], "3 members, 1 client": [], "3 members, 64 clients": [] };
    const [alone, one, many] = Object.values(rates);
    for (let turn = 0; turn < TURNS; turn++) {
      alone.push(await rateOf(1, () => insert.run(ARGS)));
      one.push(await rateOf(1, () => cluster.run("insert", ARGS)));
      many.push(await rateOf(64, () => cluster.run("insert", ARGS)));
    }
    for (const [name, all] of Object.entries(rates))
      console.log(
        `${name}: ${median(all)} inserts/s (${Math.min(...all)} to ${Math.max(...all)}), ratio ${(median(all) / median(alone)).toFixed(2)}`,
      );
    console.log(`medians of ${TURNS} turns; load average ${loadavg()[0].toFixed(1)}`);
  } finally {
    local.close();
    await cluster.close();
    for (const member of members) member.kill("SIGKILL");
    await Promise.all(ended);
    rmSync(folder, { recursive: true });
  }
}

/** Each client waits for its insert before it sends the next. */
async function rateOf(clients: number, insert: () => unknown, seconds = SECONDS): Promise<number> {
  const start = performance.now();
  let count = 0;
  const client = async () => {
    for (; performance.now() < start + 1000 * seconds; count++) await insert();
  };
  await Promise.all(Array.from({ length: clients }, client));
  return Math.round((1000 * count) / (performance.now() - start));
}

function median(values: readonly number[]): number {
  return values.toSorted((a, b) => a - b)[values.length >> 1];
}
