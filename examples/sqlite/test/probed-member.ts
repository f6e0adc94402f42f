/** A member of the bank that can make large rows, and tells its parent what it has done. `VERSIONS=1` makes it an older program. */

import { bank } from "../bank.ts";
import { SqliteStateMachine } from "../state-machine.ts";
import { startMember } from "../member.ts";

const fill = `WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < :rows)
  INSERT INTO transfers (source, target, amount, memo, receipt, at) SELECT 'a', 'b', 1, format('%.990c', 'x'), '', '' FROM n`;
// The first row is ignored, but uses up the numbers.
const overflow = [
  "INSERT OR IGNORE INTO transfers (id, source, target, amount) VALUES (9223372036854775807, 'a', 'b', 0)",
  "INSERT INTO transfers (source, target, amount) VALUES ('a', 'b', 1)",
];
const [first, ...later] = bank;
const versions = [{ ...first, transactions: { ...first.transactions, fill: [fill], overflow } }, ...later];

let [applied, peak] = [0, 0];
const { apply } = SqliteStateMachine.prototype;
SqliteStateMachine.prototype.apply = function (commands) {
  applied += commands.length;
  return apply.call(this, commands);
};
setInterval(() => (peak = Math.max(peak, process.memoryUsage.rss())), 20);

const started = startMember(versions.slice(0, Number(process.env.VERSIONS ?? versions.length)));
process.on("disconnect", () => process.exit(1));
process.on("message", async () => {
  const index = Number((await started).machine.durable.file.sql("SELECT log_index FROM _raft_index").pluck().get() ?? 0);
  process.send?.({ applied, peak, rss: process.memoryUsage.rss(), index });
  peak = 0;
});
