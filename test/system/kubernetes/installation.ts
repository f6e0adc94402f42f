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
import { ROOT } from "../../support/paths.ts";

/** One of the two ways to run members. */
export interface Shape {
  /** The name of the StatefulSet or the Deployment, and of its headless Service. */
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
  /** Waits until further writes are acknowledged. With `"last"`, the client reports at once, and ends. */
  report(request?: "last"): Promise<Report>;
  end(): Promise<void>;
}

/** A member, as `quorate members` shows it. */
export interface Member {
  readonly id: string;
  readonly pod: string | undefined;
  readonly isVoter: boolean;
  readonly isLeader: boolean;
  readonly zone: string | undefined;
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
  const page = textOf("docs/guides/kubernetes.md");
  const paragraph = [...page.matchAll(/^```sh\n([^]*?)\n```/gm)]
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
    await this.#execute(...start);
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
        .replace("statefulset quorate", "deployment shop")
        .replaceAll(/(?<=service\/|cronjob\/|app=)quorate|quorate(?=:7000)/g, "shop"),
    );
    return this.#execute(...renamed);
  }

  /** Returns the names of the pods by their addresses, also of those that are stopping. */
  async pods(): Promise<ReadonlyMap<string, string>> {
    const list = await this.run("kubectl get pods --selector app=quorate --output json");
    const { items } = JSON.parse(list) as {
      items: { metadata: { name: string }; status: { podIP?: string } }[];
    };
    return new Map(items.map(({ metadata, status }) => [`${status.podIP}:7000`, metadata.name]));
  }

  async members(): Promise<readonly Member[]> {
    const { leader, members } = JSON.parse(
      await this.run("kubectl exec client -- quorate members --json"),
    ) as {
      leader: { id: string };
      members: { id: string; address: string; learner?: boolean; zone?: string }[];
    };
    const pods = await this.pods();
    return members.map(({ id, address, learner, zone }) => ({
      id,
      pod: pods.get(address),
      isVoter: learner !== true,
      isLeader: id === leader.id,
      zone,
    }));
  }

  /** Returns the pod of the leader, and then those of the other voters. */
  async voters(): Promise<readonly string[]> {
    const voters = (await this.members()).filter(({ isVoter }) => isVoter);
    return voters.toSorted((a, b) => +b.isLeader - +a.isLeader).flatMap(({ pod }) => pod ?? []);
  }

  nodeOf(pod: string): Promise<string> {
    return this.run(`kubectl get pod ${pod} --output jsonpath={.spec.nodeName}`);
  }

  /** Sends a signal from the host of the pod. Inside of the container, the first process is immune to these two. */
  async signal(pod: string, signal: "KILL" | "STOP"): Promise<void> {
    const spec = { hostPID: true, nodeName: await this.nodeOf(pod) };
    const uid = await this.run(`kubectl get pod ${pod} --output jsonpath={.metadata.uid}`);
    const isInPod = `case $(cat $at/mountinfo) in *${uid}/volumes/*) true;; *) false;; esac`;
    const script = `for at in /proc/[0-9]*; do ${isInPod} && [ -O $at ] && kill -${signal} \${at#/proc/} && sent=1; done; [ $sent ]`;
    await shell(
      `kubectl run "$1" --rm --attach --restart Never --image ${SERVICE.image} --overrides "$2" --command -- sh -c "$3"`,
      ROOT,
      `signal-${randomBytes(3).toString("hex")}`,
      JSON.stringify({ spec }),
      script,
    );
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
      async report(request) {
        child.stdin.write(`${request ?? ""}\n`);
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
          // "kubectl exec" fails while no pod runs.
          if (repetitions === 0 || !command.includes("quorate bootstrap")) throw error;
          process.stderr.write(`Repeating: ${String(error).split("\n").slice(2).join(" ")}\n`);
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
  const container = {
    name: "client",
    image: SERVICE.image,
    command: ["sh", "-c", "trap exit TERM; sleep infinity & wait"],
    env: [
      { name: "QUORATE_ENDPOINTS", value: `${name}:7000` },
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
