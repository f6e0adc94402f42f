/** The functions behind `quorate release check`, `accept` and `promote`. */

import { rejection } from "../../raft/errors.ts";
import { systemClock } from "../../raft/interfaces/clock.ts";
import { chunksIn, readBackup } from "../../raft/storage/backup-file.ts";
import { partsOf, type Client } from "../../store/client/client.ts";
import { Check, describeFinding } from "../../store/releases/member/check.ts";
import { STORE_NAME } from "../../store/protocol/commands.ts";
import type { Module } from "../../store/modules/protocol/define-module.ts";
import { versionedValueCodec } from "../../store/state/record-codecs.ts";
import { overviewOf, recordsOf } from "../../store/state/snapshot-records.ts";

/**
 * Checks modules against all rows in the backup of a store, as a starting instance does. Resolves with up to 20 sentences for each table and kind of
 * problem, also about old ones, and with hints. It does not read the log in the backup of survivors. Rejects like `readBackup`, and with `RAFT_WRONG_CLUSTER`.
 */
export async function checkRelease(
  path: string,
  modules: readonly Module[],
): Promise<Readonly<Record<"problems" | "hints", readonly string[]>>> {
  if ((await readBackup(path)).stateMachine !== STORE_NAME)
    throw rejection("RAFT_WRONG_CLUSTER", `${path} is no backup of the key-value store`);
  const snapshot = () => chunksIn(path);
  async function* pagesOf(prefix: string) {
    for await (const [key, bytes] of recordsOf(snapshot, "keys"))
      if (key.startsWith(prefix)) yield [{ key, ...versionedValueCodec.decode(bytes) }];
      else if (key > prefix) return;
  }
  const check = new Check(
    modules,
    { record: (await overviewOf(snapshot)).releases, pagesOf },
    systemClock,
  );
  await check.changes();
  const { findings } = await check.rows(Infinity);
  const textsOf = (areHints: boolean) =>
    findings.filter(({ kind }) => (kind === "hint") === areHints).map(describeFinding);
  return { problems: textsOf(false), hints: textsOf(true) };
}

/**
 * Tells the present leader to accept the findings that now hold the instances of a release, or to activate it if half of the instances have it within
 * ten seconds. `Client.listReleases` has the ids, and shows the effect. Needs the role "operator", and rejects like a write.
 * With `findings` from that list, it accepts no others.
 */
export async function steerRelease(
  client: Client,
  action: "accept" | "promote",
  id: string,
  findings?: readonly string[],
): Promise<void> {
  await partsOf(client).leases.calls.call({
    type: "steer-release",
    action,
    id,
    findings,
  });
}
