/** Installs the files of `deploy` in a namespace of their own, and runs the commands of `docs/guides/kubernetes.md` there. */

import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { cpSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as delay } from "node:timers/promises";
import { promisify } from "node:util";
import { ROOT } from "../../support/example.ts";

/** One of the two ways to run members. */
export interface Shape {
  /** The name of the StatefulSet. */
  readonly name: "quorate" | "shop";
  readonly title: string;
  /** The folder with the manifest and the Dockerfile. */
  readonly folder: string;
  readonly image: string;
  readonly url: string;
}

export const NODE: Shape = {
  name: "quorate",
  title: "quorate node",
  folder: "deploy",
  image: /image: (\S+)/.exec(textOf("deploy/kubernetes.yaml"))?.[1] ?? "",
  url: "",
};

export const SERVICE: Shape = {
  name: "shop",
  title: "a service with embed",
  folder: "deploy/service",
  image: "shop:1.0.0",
  url: "http://shop-http",
};

/** The report of `client.mjs`. */
export interface Report {
  /** The last acknowledged value of the counter. */
  readonly count: number;
  readonly longestPauseMs: number;
  /** Says which counter had the longest pause, and when. */
  readonly pause: string;
  readonly jumps: readonly { readonly name: string; readonly from: number; readonly to: number }[];
  readonly errors: readonly string[];
  readonly holdsLock: boolean;
}

export interface Client {
  /** Waits until further writes are acknowledged. */
  report(): Promise<Report>;
  end(): Promise<void>;
}

const COMMAND_TIMEOUT_MS = 6 * 60_000;

/** Runs a script with bash, and returns its output. Rejects with its error output if one of its commands fails. */
export async function shell(script: string, cwd = ROOT, ...args: string[]): Promise<string> {
  const { stdout } = await promisify(execFile)(
    "bash",
    ["-e", "-o", "pipefail", "-c", script, "bash", ...args],
    { cwd, timeout: COMMAND_TIMEOUT_MS, maxBuffer: 2 ** 26 },
  );
  return stdout.trim();
}

/** Returns the commands of the first paragraph of shell code in the guide that contains `text`. */
export function guide(text: string): readonly string[] {
  const paragraph = [...textOf("docs/guides/kubernetes.md").matchAll(/^```sh\n([^]*?)\n```/gm)]
    .flatMap(([, block = ""]) => block.split("\n\n"))
    .find((each) => each.includes(text));
  assert(paragraph !== undefined, `the guide has no commands with "${text}"`);
  return paragraph.split("\n").filter((line) => !line.startsWith("#"));
}

export class Installation {
  readonly shape: Shape;
  readonly #namespace: string;
  readonly #folder: string;

  /** Works in a new subfolder of `scratch`, with a copy of `deploy`. */
  constructor(shape: Shape, scratch: string) {
    this.shape = shape;
    this.#namespace = `check-${shape.name}-${randomBytes(3).toString("hex")}`;
    this.#folder = join(scratch, this.#namespace);
    cpSync(join(ROOT, "deploy"), join(this.#folder, "deploy"), { recursive: true });
  }

  /** Starts the members with the commands of the guide, and a pod for clients. */
  async install(image = this.shape.image): Promise<void> {
    const { name, folder } = this.shape;
    const [secret = "", ...start] = guide(`create secret generic ${name}`);
    await this.run(
      `sed -i.bak 's/image: .*/image: ${image}/' ${folder}/kubernetes.yaml`,
      `kubectl create namespace ${this.#namespace}`,
      `kubectl label namespace ${this.#namespace} pod-security.kubernetes.io/enforce=restricted`,
      "kubectl wait --for create serviceaccount default",
      secret,
      `echo '${JSON.stringify(clientPod(this.shape))}' | kubectl create --filename -`,
    );
    await this.#execute(...start, ...(name === "shop" ? guide("> shop-backup.yaml") : []));
    await this.run("kubectl wait --for condition=Ready pod client --timeout 2m");
  }

  async remove(): Promise<void> {
    await this.run(`kubectl delete namespace ${this.#namespace} --ignore-not-found --wait=false`);
  }

  /** Runs commands that are written for `quorate node`, with the names of this shape. Returns the output of the last one. */
  run(...commands: readonly string[]): Promise<string> {
    if (this.shape === NODE) return this.#execute(...commands);
    const renamed = commands.map((command) =>
      command
        .replace(`quorate=${NODE.image}`, `shop=${this.shape.image}`)
        .replaceAll("deploy/kubernetes-", "shop-")
        .replaceAll(/(?<=statefulset |app=)quorate|quorate(?=-\w|:7000)/g, "shop"),
    );
    return this.#execute(...renamed);
  }

  /** Returns the leader, and the voters in order. */
  async members(): Promise<{ readonly leader: string; readonly voters: readonly string[] }> {
    const { leader, members } = JSON.parse(
      await this.run("kubectl exec client -- quorate members --json"),
    ) as { leader: { id: string }; members: { id: string; learner?: boolean }[] };
    const voters = members.filter(({ learner }) => learner !== true).map(({ id }) => id);
    return { leader: leader.id, voters: voters.toSorted() };
  }

  /** Starts `client.mjs` in the pod for clients. */
  client(): Client {
    const program = [
      "node",
      "--input-type=module",
      "--eval",
      textOf("test/system/kubernetes/client.mjs"),
    ];
    const exec = ["--namespace", this.#namespace, "exec", "--stdin", "client", "--", ...program];
    const child = spawn("kubectl", exec, { stdio: ["pipe", "pipe", "inherit"] });
    const closed = once(child, "close");
    const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
    return {
      async report() {
        child.stdin.write("\n");
        const line = await lines.next();
        assert(line.done !== true, "the client has ended");
        return JSON.parse(line.value) as Report;
      },
      async end() {
        child.stdin.end();
        await closed;
      },
    };
  }

  /** Returns the pods, the last events and the logs, to explain a failure. */
  describe(): Promise<string> {
    return this.run(
      "kubectl get pods --output wide; kubectl events | tail -n 10; kubectl logs --selector app=quorate --prefix --tail 30 --ignore-errors",
    );
  }

  async #execute(...commands: readonly string[]): Promise<string> {
    const programs = `kubectl() { command kubectl --namespace ${this.#namespace} "$@"; }
      quorate() { node "${ROOT}/dist/bundles/src/tools/cli/main.js" "$@"; }`;
    let output = "";
    for (const command of commands) {
      const attempt = (repetitions: number): Promise<string> =>
        shell(`${programs}\n${command}`, this.#folder).catch(async (error: unknown) => {
          // The guide says to repeat "add" and "replace" while a new pod does not run yet.
          if (repetitions === 0 || !String(error).includes("start it first")) throw error;
          await delay(3000);
          return await attempt(repetitions - 1);
        });
      output = await attempt(20);
    }
    return output;
  }
}

function textOf(path: string): string {
  return readFileSync(join(ROOT, path), "utf8");
}

/** A pod with Node and the package. Without a request for processor time, it would starve. */
function clientPod({ name, url }: Shape): object {
  const endpoints = [0, 1, 2].map((at) => `${name}-${at}.${name}:7000`).join();
  const container = {
    name: "client",
    image: SERVICE.image,
    command: ["sh", "-c", "trap exit TERM; sleep infinity & wait"],
    env: [
      { name: "QUORATE_ENDPOINTS", value: endpoints },
      { name: "QUORATE_SECRET", valueFrom: { secretKeyRef: { name, key: "secret" } } },
      { name: "SERVICE_URL", value: url },
    ],
    resources: { requests: { cpu: "100m" } },
    securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: ["ALL"] } },
  };
  const securityContext = {
    runAsNonRoot: true,
    runAsUser: 1000,
    seccompProfile: { type: "RuntimeDefault" },
  };
  const spec = { containers: [container], securityContext };
  return { apiVersion: "v1", kind: "Pod", metadata: { name: "client" }, spec };
}
