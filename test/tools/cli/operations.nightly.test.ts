/** Takes a cluster through the steps of the guide to Kubernetes. */

import { describe, expect, test } from "vitest";
import { freeBasePort } from "../../../bench/ports.ts";
import { temporaryFolder } from "./support.ts";
import { MINUTE, textOf, kubernetes, commandsIn, Pods } from "./operations.support.ts";

describe("the documented commands for Kubernetes", () => {
  test(
    "a cluster of pods is bootstrapped, upgraded and restored, and survives lost disks",
    async () => {
      const manifest = textOf("deploy/kubernetes.yaml");
      const pods = new Pods(await temporaryFolder(), await freeBasePort(10), manifest);
      const follow = async (text: string): Promise<void> => {
        for (const command of commandsIn(kubernetes, text)) await pods.kubectl(command);
        await pods.kubectl("kubectl rollout status statefulset quorate");
      };
      await follow("create secret generic quorate");
      await pods.kubectl("quorate kv put greeting hello");

      for (const text of ["--without-leader", "--copies"]) {
        await follow(text);
        expect(await pods.kubectl("quorate kv get greeting")).toBe("hello");
      }
      await pods.probe("liveness", "quorate-2");
    },
    2 * MINUTE,
  );
});
