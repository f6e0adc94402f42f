/** Running clusters with a load over HTTP. Stopping such a system leaves its members running. */

import { setTimeout as sleep } from "node:timers/promises";
import { freeBasePort } from "../../src/tools/cli/local-cluster/cluster.ts";
import { Child, killServer, spawnServer } from "../child.ts";
import type { EtcdSystem } from "../etcd/cluster.ts";
import { commandOf } from "../quorate/build.ts";
import type { QuorateSystem } from "../quorate/cluster.ts";
import { measureWith } from "../system.ts";
import type { System } from "../system.ts";

/** Maximum time until `quorate http` is ready. */
const PATIENCE_MS = 30_000;

/** Starts one `quorate http` in front of a cluster. Its processor time counts as that of a server. */
export async function behindHttp(cluster: QuorateSystem): Promise<System> {
  const port = await freeBasePort(1);
  const options = ["--listen", `127.0.0.1:${port}`, "--endpoints", cluster.endpoints.join()];
  const server = spawnServer(process.execPath, [commandOf(cluster.build), "http", ...options]);
  const endsAt = performance.now() + PATIENCE_MS;
  while (!(await isReady(port))) {
    if (server.exitCode !== null || performance.now() > endsAt) {
      await killServer(server);
      throw new Error(`the command "http" of ${cluster.name} has not started`);
    }
    await sleep(50);
  }
  const load = await Child.node("load-process.js", "http", "quorate", String(port));
  return {
    name: cluster.name,
    measure: (job) => measureWith(load, [...cluster.pids, server.pid ?? 0], job),
    stop: async () => void (await Promise.all([load.kill(), killServer(server)])),
  };
}

/** Uses the JSON gateway of the leader, so that no member has to pass requests on. */
export async function gatewayOf(etcd: EtcdSystem): Promise<System> {
  const { port } = new URL(await etcd.leaderUrl());
  const load = await Child.node("load-process.js", "http", "etcd", port);
  return {
    name: etcd.name,
    isNative: true,
    measure: (job) => measureWith(load, etcd.pids, job),
    stop: () => load.kill(),
  };
}

function isReady(port: number): Promise<boolean> {
  return fetch(`http://127.0.0.1:${port}/readyz`).then(
    ({ ok }) => ok,
    () => false,
  );
}
