// Moves money between two PostgreSQL databases. It needs a cluster (npx quorate start), and their URLs in EAST and WEST: see docs/guides/two-phase.md.
// Move 500 cents: node examples/transfer.ts 500
// Only finish the transfers of other processes, until you press Ctrl-C: node examples/transfer.ts

import { Pool } from "pg";
import { connect, isRaftError } from "quorate";
import { postgresParticipant, twoPhase } from "quorate/integrations";

const local = "127.0.0.1:7101,127.0.0.1:7102,127.0.0.1:7103";    // the cluster of "npx quorate start"
const db = connect(process.env.QUORATE_ENDPOINTS ?? local);
const east = new Pool({ connectionString: process.env.EAST, connectionTimeoutMillis: 5_000 });
const west = new Pool({ connectionString: process.env.WEST, connectionTimeoutMillis: 5_000 });

const transfers = twoPhase(db, "transfers", { east: postgresParticipant(east), west: postgresParticipant(west) });
const recovery = transfers.recover();                            // in every process; it ends with the client

const ADD = "update accounts set cents = cents + $1 where owner = $2";
const [, , cents] = process.argv;

if (cents === undefined) process.once("SIGINT", () => db.close());
else try {
  const { pending } = await transfers.run(async (tx) => {
    await tx.prepare("east", async (sql) => {
      const { rowCount } = await sql.query(ADD, [-Number(cents), "ann"]);
      if (rowCount !== 1) throw new Error("ann has no account");
    });
    await tx.prepare("west", async (sql) => {
      const { rowCount } = await sql.query(ADD, [Number(cents), "bob"]);
      if (rowCount !== 1) throw new Error("bob has no account");
    });
    tx.increment("transfers");                                   // takes effect together with the decision
  }, { timeoutMs: 10_000 });
  console.log(pending.length === 0 ? `moved ${cents} cents` : `decided; recovery will commit ${pending.join(" and ")}`);
} catch (error) {
  if (!isRaftError(error)) throw error;
  console.error(error.outcome === "rejected" ? "nothing was moved:" : "the money may still move:", error.message);
  process.exitCode = 1;
} finally {
  await db.close();
}

await recovery;
await Promise.all([east.end(), west.end()]);
