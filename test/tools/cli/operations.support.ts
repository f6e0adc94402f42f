/** Imitates the pods of the manifests for Kubernetes. */

import { mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, vi } from "vitest";
import { quorate, startMember, TIMING } from "./support.ts";
import type { Member } from "./support.ts";
import { ROOT } from "../../support/paths.ts";

export const MINUTE = 60_000;

export const textOf = (path: string): string => readFileSync(join(ROOT, path), "utf8");
export const kubernetes = textOf("docs/guides/kubernetes.md");

/** Returns the commands in the first block of shell code that contains `text`, one per line and without comments. */
export function commandsIn(page: string, text: string): readonly string[] {
  const blocks = [...page.matchAll(/^```sh\n([^]*?)^```/gm)].map(([, block = ""]) => block);
  const block = blocks.find((each) => each.includes(text)) ?? "";
  const lines = block.replaceAll(/\\\n\s*/g, "").replaceAll(/(^|\s+)#\s.*$/gm, "");
  return lines.split("\n").filter((line) => line !== "");
}

/** Runs a command. Returns what it prints, and rejects if it fails. */
export async function outputOf(...args: readonly string[]): Promise<string> {
  const ended = await quorate(...args);
  expect(ended.code, `quorate ${args.join(" ")}\n${ended.stderr}`).toBe(0);
  return ended.stdout;
}

/** Does with members in this process what Kubernetes does with pods. Instead of a name, each pod has two ports of this host. */
export class Pods {
  readonly #folder: string;
  readonly #basePort: number;
  readonly #manifest: string;
  readonly #running = new Map<string, Member>();

  constructor(folder: string, basePort: number, manifest: string) {
    this.#folder = folder;
    this.#basePort = basePort;
    this.#manifest = manifest.replaceAll(/^ *#.*\n/gm, "");
    mkdirSync(join(folder, "data"));
    mkdirSync(join(folder, "tmp"));
    mkdirSync(join(folder, "config"));
    writeFileSync(join(folder, "config/revoked"), "");
    const variables = /name: (QUORATE_\w+)[,\s]+value: "?([^\s"}]+)/g;
    for (const [, name = "", value = ""] of this.#manifest.matchAll(variables))
      vi.stubEnv(name, this.#local(value));
    onTestFinished(() => void vi.unstubAllEnvs());
  }

  /** Executes a documented command. Returns the output of `kubectl exec`. */
  async kubectl(command: string): Promise<string> {
    if (command.startsWith("quorate secret | kubectl create secret")) {
      mkdirSync(this.#local("/credentials/"));
      writeFileSync(this.#local("/credentials/secret"), await outputOf("secret"));
      return "";
    }
    const [, program = command] = command.split(" -- ");
    if (program.startsWith("quorate ")) return await this.#execute(program);
    const [, verb = "", ...words] = command.split(" ");
    const names = words.flatMap((word) => /^(?:data-)?(quorate-\d)$/.exec(word)?.[1] ?? []);
    switch (verb) {
      case "apply":
        if (words.includes("deploy/kubernetes.yaml")) await this.#scale(this.#replicas);
        if (words.includes("deploy/kubernetes-snapshot.yaml"))
          renameSync(this.#local("/tmp/quorate-0"), this.#local("/data/quorate-0"));
        break;
      case "scale":
        await this.#scale(Number(words.at(-1)));
        break;
      case "set":
        for (const name of [...this.#running.keys()].toSorted().toReversed()) {
          await this.#stop(name);
          await this.#start(name);
          await this.probe("readiness", name);
        }
        break;
      case "delete":
        if (words.includes("--selector")) names.push("quorate-0", "quorate-1", "quorate-2");
        await Promise.all(names.map((name) => this.#stop(name)));
        if (words[0] === "pod") await Promise.all(names.map((name) => this.#start(name)));
        // The last content of a volume serves as its snapshot.
        else
          for (const name of names) {
            rmSync(this.#local(`/tmp/${name}`), { recursive: true, force: true });
            renameSync(this.#local(`/data/${name}`), this.#local(`/tmp/${name}`));
          }
        break;
      case "rollout":
        for (const name of this.#running.keys()) await this.probe("readiness", name);
        break;
      case "wait":
        break;
      default:
        throw new Error(`unknown command: ${command}`);
    }
    return "";
  }

  async probe(type: "readiness" | "liveness", name: string): Promise<void> {
    const pattern = new RegExp(
      String.raw`${type}Probe:\s+httpGet: \{ path: (\S+), port: health \}`,
    );
    const url = `http://${this.#local("0.0.0.0:7001", name)}${pattern.exec(this.#manifest)?.[1]}`;
    // Like Kubernetes, asks again while a pod is not ready. Each answer can take two seconds.
    let response = await fetch(url);
    for (let asked = 1; asked < 10 && !response.ok; asked += 1) response = await fetch(url);
    if (!response.ok) throw new Error(`${url} answers ${response.status}`);
  }

  get #replicas(): number {
    return Number(/replicas: (\d)/.exec(this.#manifest)?.[1]);
  }

  /** Runs a command of quorate. A file takes the place of a redirected input or output. */
  async #execute(command: string): Promise<string> {
    const direct = command
      .replace(/ - (.*)[<>] (\S+)$/, " $2 $1")
      .replace("bootstrap quorate:7000", `bootstrap 127.0.0.1:${this.#basePort}`)
      .replace(/\w+\.backup/, "/tmp/$&");
    return await outputOf(...this.#local(direct).trim().split(" ").slice(1));
  }

  async #scale(replicas: number): Promise<void> {
    const names = Array.from({ length: replicas }, (_, at) => `quorate-${at}`);
    const others = [...this.#running.keys()].filter((name) => !names.includes(name));
    await Promise.all(others.map((name) => this.#stop(name)));
    const added = names.filter((name) => !this.#running.has(name));
    await Promise.all(added.map((name) => this.#start(name)));
  }

  async #start(name: string): Promise<void> {
    const [, args = ""] = /args:\n([^]*?)\n +env:/.exec(this.#manifest) ?? [];
    const listed = [...args.matchAll(/^ +- (.*)$/gm)].map(([, arg = ""]) => this.#local(arg, name));
    const pod = startMember(...listed, this.#local("--address=0.0.0.0:7000", name), ...TIMING);
    this.#running.set(name, pod);
    await pod.shows(/listens on/);
  }

  async #stop(name: string): Promise<void> {
    await this.#running.get(name)?.stop();
    this.#running.delete(name);
  }

  /** Replaces addresses and paths in the pod `name` by those of this host. */
  #local(text: string, name = "quorate-0"): string {
    const address = (at: number): string => `127.0.0.1:${this.#basePort + at}`;
    return text
      .replaceAll("$(POD_NAME)", name)
      .replaceAll("0.0.0.0:7001", `127.0.0.1:${this.#basePort + 5 + Number(name.at(-1))}`)
      .replaceAll("0.0.0.0:7000", address(Number(name.at(-1))))
      .replaceAll("quorate:7000", [0, 1, 2].map(address).join())
      .replaceAll(/\/(?:data|tmp|credentials|config)\//g, (folder) => join(this.#folder, folder));
  }
}
