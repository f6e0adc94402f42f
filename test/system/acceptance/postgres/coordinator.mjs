/**
 * A process that moves money from one database to another, one transfer after the other, until its parent disconnects. The parent can name a
 * step. There, the process blocks until it reads a byte. It reports with synchronous writes, so that a kill loses no line.
 */

import { randomInt, randomUUID } from "node:crypto";
import { readSync, writeSync } from "node:fs";
import { setTimeout as delay } from "node:timers/promises";
import { Pool } from "pg";
import { connect } from "../../../../dist/bundles/src/index.js";
import { postgresParticipant, twoPhase } from "../../../../dist/bundles/src/integrations/index.js";

const { endpoints, urls, timeoutMs, intervalMs, accounts } = JSON.parse(process.argv[2]);
const logger = { info() {}, warn() {}, error() {} };
const client = connect({ endpoints, logger });
const [from, to] = urls.map((connectionString) =>
  postgresParticipant(new Pool({ connectionString })),
);
const report = (message) => writeSync(1, `${JSON.stringify(message)}\n`);

let stopAt = process.argv[3];
process.on("message", (step) => (stopAt = step));

function reach(step) {
  if (step !== stopAt) return;
  stopAt = undefined;
  report({ step });
  readSync(0, Buffer.alloc(1));
}

/** Reaches the step after the client has sent its next request. */
const reachInFlight = (step) => setImmediate(() => setImmediate(() => reach(step)));

/** Returns participants that commit one after the other, so that there is a step between them. */
function steppingParticipants() {
  let first;
  const commitFirst = (id, signal) => {
    if (first === undefined) reach("decided");
    return (first ??= from.commit(id, signal));
  };
  const commitSecond = async (id, signal) => {
    await commitFirst(id, signal);
    reach("one committed");
    await to.commit(id, signal);
    reach("both committed");
  };
  return { from: { ...from, commit: commitFirst }, to: { ...to, commit: commitSecond } };
}

async function book(db, id, cents) {
  await db.query("insert into transfers values ($1, $2)", [id, cents]);
  const account = accounts[randomInt(accounts.length)];
  await db.query("update accounts set cents = cents + $1 where id = $2", [cents, account]);
}

async function transfer(tx, id) {
  const cents = randomInt(1, 1000);
  reach("begun");
  await tx.prepare("from", (db) => book(db, id, -cents).then(() => reach("working")));
  reach("one prepared");
  await tx.prepare("to", (db) => book(db, id, cents));
  tx.increment("transfers");
  reach("both prepared");
  reachInFlight("deciding");
}

if (intervalMs !== undefined) void twoPhase(client, "bank", { from, to }).recover({ intervalMs });
while (process.connected) {
  const id = randomUUID();
  reachInFlight("beginning");
  try {
    await twoPhase(client, "bank", steppingParticipants()).run((tx) => transfer(tx, id), {
      timeoutMs,
    });
    report({ id, outcome: "resolved" });
  } catch (error) {
    if (error.outcome === undefined) throw error;
    report({ id, outcome: error.outcome });
  }
  await delay(20);
}
process.exit(0);
