/** Starts a cluster with a large state, and watches its files. */

import { randomBytes } from "node:crypto";
import { readdirSync, watch } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, vi } from "vitest";
import { connect } from "../../../src/index.ts";
import { LONG_TIMEOUT_MS } from "../../tools/cli/support.ts";
import { Hosts } from "./hosts.ts";

export const FIRST = ["n1", "n2", "n3"] as const;
export const KEYS = Array.from({ length: 75 }, (_, n) => `large/${100 + n}`);

/** Returns a cluster that is led by n1, and whose log has lost its beginning. */
export async function largeCluster(
  ids: readonly string[],
  killable: readonly string[] = [],
): Promise<Hosts> {
  const snapshot = { keepEntries: 20 };
  const hosts = await Hosts.cluster(ids, { killable, snapshot });
  const client = connect({
    endpoints: ids.map((id) => hosts.address(id)),
    timeoutMs: LONG_TIMEOUT_MS,
  });
  for (const key of KEYS) await client.put(key, randomBytes(160_000));
  await client.close();
  await hosts.transferLeadership("n1");
  return hosts;
}

export function namesIn(hosts: Hosts, id: string, pattern: RegExp): readonly string[] {
  return readdirSync(join(hosts.folder(id), "state")).filter((name) => pattern.test(name));
}

/** Resolves when a file or a folder with this name appears in the state of a member, or vanishes. */
export function untilChange(hosts: Hosts, id: string, pattern: RegExp): Promise<void> {
  return new Promise((resolve) => {
    const watcher = watch(
      join(hosts.folder(id), "state"),
      (_, name) => pattern.test(name ?? "") && resolve(),
    );
    onTestFinished(() => watcher.close());
  });
}

export async function expectEqualStates(hosts: Hosts, count: number): Promise<void> {
  const members = Array.from({ length: count }, () => ({ result: "equal" }));
  await vi.waitFor(async () => {
    expect(await hosts.onLeader((leader) => leader.call("verify"))).toMatchObject({ members });
  }, LONG_TIMEOUT_MS);
  for (const id of await hosts.memberIds())
    expect(namesIn(hosts, id, /^(received|moving)/)).toEqual([]);
}
