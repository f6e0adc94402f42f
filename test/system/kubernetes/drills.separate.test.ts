/**
 * Runs the files of `deploy` on real kubelets, with the commands of `docs/guides/kubernetes.md`, while a client writes and holds a lock.
 *
 *     npm run test:separate -- system/kubernetes            sets up a cluster with cluster.sh, and removes it again
 *     npm run test:separate -- system/kubernetes -t drain   runs one drill
 *
 * If you interrupt it, the cluster keeps running: `cluster.sh down FOLDER` removes it, with the folder that the check has printed.
 *
 * With `KUBECONFIG`, it uses that cluster, which needs five nodes and a default storage class. It cordons nodes, so take a cluster for
 * tests. `BUILD_IMAGE` must then be a command that builds the Dockerfile `$1` with the tag `$2`, and brings the image to the nodes:
 *
 *     BUILD_IMAGE='docker build --file "$1" --tag "$2" . && kind load docker-image "$2"'
 */

/* oxlint-disable vitest/expect-expect, vitest/no-standalone-expect, vitest/valid-title -- `drill` defines the tests. */

import assert from "node:assert/strict";
import { cpSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test, vi, type TestContext } from "vitest";
import { guide, Installation, NODE, SERVICE, shell } from "./installation.ts";
import type { Client, Member, Report, Shape } from "./installation.ts";
import { ROOT } from "../../support/paths.ts";

const TIMEOUT_MS = 20 * 60_000;
const MAX_PAUSE_MS = 1000;

vi.setConfig({ testTimeout: TIMEOUT_MS, hookTimeout: TIMEOUT_MS });

const hasCluster = Boolean(process.env["KUBECONFIG"]);
let scratch = "";
let installations: Installation[] = [];

beforeAll(async () => {
  scratch = mkdtempSync(join(tmpdir(), "quorate-test-"));
  if (!hasCluster) {
    process.stderr.write(`Setting up a cluster in ${join(scratch, "cluster")}\n`);
    const script = `test/system/kubernetes/cluster.sh up "$1" >&2; source "$1/env"; printenv PATH KUBECONFIG KUBECACHEDIR BUILD_IMAGE`;
    const values = (await shell(script, ROOT, join(scratch, "cluster"))).split("\n");
    for (const name of ["PATH", "KUBECONFIG", "KUBECACHEDIR", "BUILD_IMAGE"])
      vi.stubEnv(name, values.shift());
  }
  await buildImages(({ image }) => image);
  installations = [NODE, SERVICE].map((shape) => new Installation(shape, scratch));
  await Promise.all(installations.map((each) => each.install()));
});

afterAll(async () => {
  if (hasCluster) await Promise.all(installations.map((each) => each.remove()));
  else await shell('test/system/kubernetes/cluster.sh down "$1"', ROOT, join(scratch, "cluster"));
  rmSync(scratch, { recursive: true });
});

/** Packs this build, and builds images from this package. The script `edit` can change the files of each image. */
async function buildImages(
  tagOf: (shape: Shape) => string,
  shapes = [NODE, SERVICE],
  edit = "",
): Promise<void> {
  const build = process.env["BUILD_IMAGE"];
  assert(build, "KUBECONFIG is set, so set BUILD_IMAGE, too: see the top of this file");
  const context = mkdtempSync(join(scratch, "image-"));
  await shell('npm pack --silent --ignore-scripts --pack-destination "$1"', ROOT, context);
  cpSync(join(ROOT, "deploy/service/server.mjs"), join(context, "server.mjs"));
  for (const shape of shapes) {
    cpSync(join(ROOT, shape.folder, "Dockerfile"), join(context, "Dockerfile"));
    await shell(`${edit}\n${build}`, context, join(context, "Dockerfile"), tagOf(shape));
  }
}

/** Defines a test for each of the shapes. The two run at the same time, because they mostly wait. But on two cores, they would lengthen each other's pauses. */
function drill(
  name: string,
  body: (pods: Installation, context: TestContext) => Promise<void>,
  shapes = [NODE, SERVICE],
): void {
  describe(name, () => {
    for (const shape of shapes)
      test(shape.title, { concurrent: !name.includes("at most a second") }, (context) => {
        const pods = installations.find((each) => each.shape === shape) as Installation;
        return body(pods, context);
      });
  });
}

const zonesOf = (members: readonly Member[]) => new Set(members.map(({ zone }) => zone)).size;

/** Waits until the members are exactly the pods, all are ready and on different hosts, and three of them vote. */
async function untilWhole(pods: Installation, count = 3): Promise<void> {
  await vi.waitFor(
    async () => {
      const members = await pods.members();
      const names = [...(await pods.pods()).values()];
      expect(names).toHaveLength(count);
      expect(members).toHaveLength(count);
      expect(new Set(members.map(({ pod }) => pod))).toEqual(new Set(names));
      const voters = members.filter(({ isVoter }) => isVoter);
      expect(voters).toHaveLength(3);
      expect(zonesOf(voters)).toBe(Math.min(3, zonesOf(members)));
      const nodes = "kubectl get pods --selector app=quorate --output jsonpath={..nodeName}";
      expect(new Set((await pods.run(nodes)).split(" ")).size).toBe(count);
      await pods.run("kubectl wait --for condition=Ready pod --selector app=quorate --timeout 5s");
    },
    { timeout: 3 * 60_000, interval: 3000 },
  );
}

/** Runs `steps` while a client writes and holds a lock. Then checks that all members are ready and equal, and returns the client's report. */
async function withClient(
  pods: Installation,
  context: TestContext,
  steps: (client: Client) => Promise<unknown>,
): Promise<Report> {
  const client = pods.client();
  context.onTestFinished(async ({ task }) => {
    if (task.result?.state === "fail") process.stderr.write(`${await pods.describe()}\n`);
  });
  try {
    await client.report();
    await steps(client);
    await untilWhole(pods);
    const verified = await pods.run("kubectl exec client -- quorate verify");
    expect(verified.match(/ equal$/gm)).toHaveLength(3);
    const report = await client.report();
    await context.annotate(`the longest pause was ${report.longestPauseMs} ms: ${report.pause}`);
    return report;
  } finally {
    await client.end();
  }
}

/** Also checks that no write has failed, was lost or was repeated, and that the client still has its lock. */
async function undisturbed(...args: Parameters<typeof withClient>): Promise<Report> {
  const report = await withClient(...args);
  expect(report).toMatchObject({ jumps: [], errors: [], holdsLock: true });
  return report;
}

/** Like `undisturbed`, but requests to a pod of the service may fail. Such a request may still have counted. */
async function withoutLoss(...args: Parameters<typeof withClient>): Promise<void> {
  const { jumps, errors, holdsLock } = await withClient(...args);
  expect(errors.filter((error) => !error.startsWith("service:"))).toEqual([]);
  expect(jumps.filter(({ name, from, to }) => name !== "service" || to <= from)).toEqual([]);
  expect(jumps.length).toBeLessThanOrEqual(errors.length);
  expect(holdsLock).toBe(true);
  await args[1].annotate(`${errors.length} requests to the service have failed`);
}

/** Ends pods as the failure of their hosts does: they hand over nothing, and their data is gone. */
async function destroy(pods: Installation, ...names: readonly string[]): Promise<void> {
  await Promise.all(names.map((name) => pods.signal(name, "STOP")));
  const claims = names.map((name) => `data-${name}`).join(" ");
  await pods.run(
    `kubectl delete pvc ${claims} --ignore-not-found --wait=false`,
    `kubectl delete pod ${names.join(" ")} --grace-period 1`,
  );
}

drill("the first start forms a cluster without a restart of a container", async (pods, context) => {
  await undisturbed(pods, context, () => pods.run(...guide("quorate token")));
  const restarts = "kubectl get pods --selector app=quorate --output jsonpath={..restartCount}";
  expect(await pods.run(restarts)).toBe("0 0 0");
});

drill("five rolling updates pause writes for at most a second", async (pods, context) => {
  const { longestPauseMs } = await undisturbed(pods, context, async () => {
    for (let round = 0; round < 5; round += 1) {
      await pods.run(
        "kubectl rollout restart statefulset quorate",
        "kubectl rollout status statefulset quorate",
      );
    }
  });
  expect(longestPauseMs).toBeLessThanOrEqual(MAX_PAUSE_MS);
});

drill("a deleted leader hands over before it stops", async (pods, context) => {
  await undisturbed(pods, context, async () => {
    const [leader] = await pods.voters();
    // The first line shows that the log is being followed.
    const log = await pods.run(
      `kubectl logs --follow ${leader} | { read; kubectl delete pod ${leader} >&2; cat; }`,
    );
    expect(log).toMatch(/ leader in term \d+\n[^]* follower in term \d+\n[^]* stopped$/);
  });
});

drill("a killed leader comes back with its disk", async (pods, context) => {
  await withoutLoss(pods, context, async () => {
    const ids = async () => (await pods.members()).map(({ id }) => id).toSorted();
    const [before, [leader = ""]] = [await ids(), await pods.voters()];
    await pods.signal(leader, "KILL");
    await pods.run(
      `kubectl wait --for 'jsonpath={.status.containerStatuses[0].restartCount}=1' pod ${leader}`,
    );
    await untilWhole(pods);
    expect(await ids()).toEqual(before);
  });
});

drill("a leader that dies with its disk is replaced", async (pods, context) => {
  await withoutLoss(pods, context, async () => {
    const [leader = ""] = await pods.voters();
    await destroy(pods, leader);
  });
});

drill(
  "a lost volume is replaced",
  async (pods, context) => {
    await undisturbed(pods, context, () => pods.run(...guide("# replace a lost disk")));
  },
  [NODE],
);

drill(
  "pods that are deleted together hand over to their successors",
  async (pods, context) => {
    await withoutLoss(pods, context, () => pods.run("kubectl delete pod --selector app=quorate"));
  },
  [SERVICE],
);

drill("the pods scale to five, replace the leader, and scale to three", async (pods, context) => {
  await undisturbed(pods, context, async () => {
    await pods.run("kubectl scale statefulset quorate --replicas 5");
    await untilWhole(pods, 5);
    // One of the new pods gets the vote, so scaling down stops a voter.
    await pods.run(`kubectl delete pod ${(await pods.voters())[0]}`);
    await untilWhole(pods, 5);
    await pods.run("kubectl scale statefulset quorate --replicas 3");
  });
});

drill("a drain evicts the leader, and a second drain has to wait", async (pods, context) => {
  await undisturbed(pods, context, async (client) => {
    const [first, second] = await Promise.all((await pods.voters()).map((pod) => pods.nodeOf(pod)));
    // The selector spares the pod of the client.
    const drain = "kubectl drain --pod-selector app=quorate --delete-emptydir-data";
    try {
      // No host takes the successor.
      await pods.run(
        "kubectl cordon --selector kubernetes.io/os",
        `${drain} ${first} --timeout 1m`,
      );
      await expect(pods.run(`${drain} ${second} --timeout 3s`)).rejects.toThrow(
        "disruption budget",
      );
      await client.report();
    } finally {
      await pods.run("kubectl uncordon --selector kubernetes.io/os");
    }
  });
});

drill("the CronJob writes a backup", async (pods, context) => {
  await undisturbed(pods, context, async () => {
    const log = await pods.run(
      ...(pods.shape === NODE
        ? ["kubectl apply --filename deploy/kubernetes-backup.yaml"]
        : guide("# back up each night")),
      "kubectl create job now --from cronjob/quorate-backup",
      "kubectl wait --for condition=Complete job now --timeout 2m",
      "kubectl logs job/now",
    );
    expect(log).toMatch(/\/backups\/\S+\.backup/);
  });
});

/**
 * Runs `steps`, and then bootstraps a new cluster from last.backup. Returns the client's counter in the new cluster, and its last acknowledged
 * value in the old one. The client must not write to the new cluster, because the addresses have changed.
 */
async function restoreAfter(
  ...[pods, context, steps]: Parameters<typeof withClient>
): Promise<{ restored: number; acknowledged: number }> {
  const client = pods.client();
  context.onTestFinished(() => client.end());
  await client.report();
  await steps(client);
  await pods.run(...guide("--backup -"));
  await untilWhole(pods);
  const last = await client.report("last");
  await context.annotate(`the errors were ${[...new Set(last.errors)].join(", ")}`);
  expect(last.jumps.filter(({ name }) => name === "client")).toEqual([]);
  const restored = Number(await pods.run("kubectl exec client -- quorate kv get count"));
  await pods.run("kubectl exec client -- quorate kv put greeting hello");
  return { restored, acknowledged: last.count };
}

drill(
  "after the loss of a majority, a new cluster has the survivor's data",
  async (pods, context) => {
    const { restored, acknowledged } = await restoreAfter(pods, context, async () => {
      const [, ...followers] = await pods.voters();
      await destroy(pods, ...followers);
      await pods.run(...guide("--without-leader"));
    });
    // The leader has survived, so no acknowledged write may be missing.
    expect(restored).toBeGreaterThanOrEqual(acknowledged);
  },
);

drill("a restored backup has all writes from before the backup", async (pods, context) => {
  let before = 0;
  const { restored, acknowledged } = await restoreAfter(pods, context, async (client) => {
    before = (await client.report()).count;
    await pods.run(...guide("> quorate.backup"), "mv quorate.backup last.backup");
    await client.report();
  });
  expect(restored).toBeGreaterThanOrEqual(before);
  expect(restored).toBeLessThan(acknowledged);
});

// Both tags have this build. `npm run test:separate -- acceptance/upgrade` tests members of different builds.
describe("the pods run an image with an earlier tag", () => {
  beforeAll(async () => {
    await Promise.all(installations.map((each) => each.remove()));
    await buildImages(({ name }) => `${name}:earlier`);
    installations = installations.map(({ shape }) => new Installation(shape, scratch));
    await Promise.all(installations.map((each) => each.install(`${each.shape.name}:earlier`)));
  });

  drill("an upgrade pauses writes for at most a second", async (pods, context) => {
    const image = "kubectl get pods --selector app=quorate --output jsonpath={..spec..image}";
    expect(await pods.run(image)).toContain(":earlier");
    const report = await undisturbed(pods, context, () => pods.run(...guide("# upgrade")));
    expect(await pods.run(image)).not.toContain(":earlier");
    expect(report.longestPauseMs).toBeLessThanOrEqual(MAX_PAUSE_MS);
  });
});

/** Lets the service count with a command of `modules.mjs`. */
const ADD_MODULE = `cp "${ROOT}/test/system/kubernetes/modules.mjs" .
  echo 'COPY modules.mjs ./' >> Dockerfile
  echo 'import { shop } from "./modules.mjs";' >> server.mjs
  sed -i.bak 's/embed({/& modules: new URL("modules.mjs", import.meta.url),/; s/db.increment/db.use(shop).increment/' server.mjs`;

drill(
  "a harmful release halts its rollout, and is undone",
  async (pods, context) => {
    const status = "kubectl rollout status deployment shop";
    const undoHalted = async (command: string, reason: string): Promise<void> => {
      await untilWhole(pods);
      const before = await pods.pods();
      await pods.run(command);
      // A ready pod would have replaced an old one within this time.
      await expect(pods.run(`${status} --timeout 45s`)).rejects.toThrow("timed out");
      expect(await pods.run(...guide("# why has it halted"))).toContain(reason);
      await pods.run(...guide("rollout undo"));
      await untilWhole(pods);
      expect(await pods.pods()).toEqual(before);
    };
    await buildImages(() => "shop:module", [SERVICE], ADD_MODULE);
    await pods.run("kubectl set image deployment shop shop=shop:module", status);
    await untilWhole(pods);

    await undisturbed(pods, context, async () => {
      await undoHalted("kubectl set env deployment shop RELEASE=2", '.storedAs("counters")');
      await pods.run("kubectl set env deployment shop RELEASE=3", status);
      await undoHalted("kubectl rollout undo deployment shop", 'lacks the migration "to-sum"');
    });
  },
  [SERVICE],
);
