/** Runs the commands of the guides for operators, with members in this process. So these commands cannot differ from what works. */

import { execFile } from "node:child_process";
import { mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { freeBasePort } from "../../../bench/ports.ts";
import {
  clusterArguments,
  Program,
  quorate,
  startMember,
  temporaryFolder,
  TIMING,
} from "./support.ts";
import type { Ended, Member } from "./support.ts";

const MINUTE = 60_000;

const root = fileURLToPath(new URL("../../..", import.meta.url));
const textOf = (path: string): string => readFileSync(join(root, path), "utf8");
const deploy = textOf("docs/guides/deploy.md");
const kubernetes = textOf("docs/guides/kubernetes.md");

/** Returns the commands in the first block of shell code that contains `text`, one per line and without comments. */
function commandsIn(page: string, text: string): readonly string[] {
  const blocks = [...page.matchAll(/^```sh\n([^]*?)^```/gm)].map(([, block = ""]) => block);
  const block = blocks.find((each) => each.includes(text)) ?? "";
  const lines = block.replaceAll(/\\\n\s*/g, "").replaceAll(/(^|\s+)#\s.*$/gm, "");
  return lines.split("\n").filter((line) => line !== "");
}

/** Runs a command. Returns what it prints, and rejects if it fails. */
async function outputOf(...args: readonly string[]): Promise<string> {
  const ended = await quorate(...args);
  expect(ended.code, `quorate ${args.join(" ")}\n${ended.stderr}`).toBe(0);
  return ended.stdout;
}

describe("the documented commands for hosts", () => {
  const [start = ""] = commandsIn(deploy, "quorate node");

  test("the systemd unit and the container start a member with the documented command", () => {
    const unit = textOf("deploy/quorate.service").replaceAll(/\\\n\s*/g, "");
    expect(/^ExecStart=(.*)$/m.exec(unit)?.[1]).toBe(
      `${start} --revoked-file /etc/quorate.revoked`,
    );
    const image = textOf("deploy/Dockerfile").replaceAll(/\\\n#\s*/g, "");
    const inContainer = `quorate ${/ docker run .* quorate:\S+ (.*)$/m.exec(image)?.[1]}`;
    expect(inContainer.replace("/data", "/var/lib/quorate")).toBe(start);
  });

  test("a reload does not end a member that has just started (only Linux: imitates systemd) @slow", async () => {
    const [args = []] = clusterArguments(await temporaryFolder(), await freeBasePort(1), ["n1"]);
    const [, reload = ""] =
      /^ExecReload=sh -c '(.*)'$/m.exec(textOf("deploy/quorate.service")) ?? [];
    const member = new Program(...args);
    const env = { ...process.env, MAINPID: String(member.pid) };
    await promisify(execFile)("sh", ["-c", reload.replaceAll("$$", "$")], { env });
    await member.shows(/ leader in term /);
    member.signal("SIGTERM");
    expect(await member.ended).toMatchObject({ code: 0 });
  });

  test(
    "a cluster grows, shrinks, moves and survives lost disks with the documented commands @slow",
    async () => {
      const folder = await temporaryFolder();
      const basePort = await freeBasePort(12);
      /** Replaces addresses and folders by those of this host. Each member has a folder of its own. */
      const local = (text: string, id = "n1"): string[] =>
        text
          .replaceAll(/10\.0\.0\.(\d+):7000/g, (_, host) => `127.0.0.1:${basePort + Number(host)}`)
          .replaceAll("/var/lib/quorate", join(folder, id))
          .replaceAll("/etc/", `${folder}/`)
          .replaceAll(/\bquorate\.backup\b/g, join(folder, "backup"))
          .split(" ")
          .slice(1);
      const running = new Map<string, Member>();
      /** Runs the documented command to start a member. `peers` are numbers of members, which also are those of their hosts. */
      const launch = async (id: string, peers: string, hosts = peers): Promise<void> => {
        const list = peers.split("").map((peer, at) => `n${peer}=10.0.0.${hosts[at]}:7000`);
        const command = start.replace("--id n1", `--id ${id}`).replace(/n1=\S+/, list.join(","));
        const member = startMember(...local(command, id), ...TIMING);
        running.set(id, member);
        await member.shows(/listens on/);
      };
      const stop = async (id: string): Promise<Ended | undefined> => running.get(id)?.stop();
      const wipe = (id: string): void => rmSync(join(folder, id), { recursive: true });
      /** The tasks in the table of the guide that have not been tested yet, with their commands. */
      const tasks = new Map(
        [
          ...(textOf("docs/guides/members.md") + textOf("docs/guides/backups.md")).matchAll(
            /^\| \*\*(.*?)\*\*.*?\| `(quorate .*?)`/gm,
          ),
        ].map(([, ...row]) => row as [string, string]),
      );
      const documented = (task: string): string => {
        const command = tasks.get(task) ?? "";
        tasks.delete(task);
        return command;
      };
      const execute = (command: string): Promise<string> => outputOf(...local(command));
      const [endpoints = "", secretFile = "", list = ""] = commandsIn(deploy, "QUORATE_ENDPOINTS");
      writeFileSync(join(folder, "quorate.secret"), await outputOf("secret"));
      for (const line of [endpoints, secretFile]) {
        const [name = "", value] = local(line).join().split("=");
        vi.stubEnv(name, value);
      }
      onTestFinished(() => void vi.unstubAllEnvs());

      await launch("n1", "1");
      await execute("quorate kv put greeting hello");
      const backupUnit = textOf("deploy/quorate-backup.service").replaceAll(/\\\n\s*/g, "");
      mkdirSync(join(folder, "n1-backups"));
      expect(await execute(/^ExecStart=(.*)$/m.exec(backupUnit)?.[1] ?? "")).toContain(
        "n1-backups/",
      );
      await Promise.all([launch("n2", "123"), launch("n3", "123")]);
      const grow = documented("grow");
      await execute(grow.replaceAll("4", "2").replaceAll("5", "3"));
      await Promise.all([launch("n4", "12345"), launch("n5", "12345")]);
      expect(await execute(grow)).toContain("The members are n1, n2, n3, n4, n5.");

      expect(await execute(documented("shrink"))).toContain("The members are n1, n2, n3.");
      for (const id of ["n4", "n5"])
        expect(await running.get(id)?.ended).toMatchObject({ code: 4 });
      wipe("n4");
      await launch("n4", "124");
      expect(await execute(documented("replace a host"))).toContain("The members are n1, n2, n4.");
      await stop("n2");
      wipe("n2");
      await launch("n2", "124");
      expect(await execute(documented("replace a lost disk"))).toContain(
        "The members are n1, n2, n4.",
      );

      await stop("n1");
      await launch("n1", "124");
      const untilReady = documented("restart or upgrade");
      expect(await execute(untilReady)).toMatch(/^n1 /m);
      await stop("n2");
      await launch("n2", "124", "174");
      await execute(untilReady.replace("0.1:", "0.7:"));
      expect(await execute(list)).toContain(`127.0.0.1:${basePort + 7} `);

      expect(await execute(documented("check the data"))).toContain("were equal");
      await execute(documented("back up"));
      await Promise.all(["n2", "n4"].map(stop));
      const bootstrap = documented("fixed members");
      for (const source of ["running members", "stopped members", "volume snapshots"]) {
        if (source !== "running members") await stop("n1");
        await execute(`${documented(source).replace("n3", "n4")} --force`);
        if (source === "running members") continue;
        wipe("n1");
        expect(await execute(bootstrap)).toContain("quorate members add");
        await launch("n1", "124");
        expect(await execute("quorate kv get greeting")).toBe("hello");
      }
      expect([...tasks.keys()]).toEqual([]);
    },
    2 * MINUTE,
  );
});

/** Does with members in this process what Kubernetes does with pods. Instead of a name, each pod has two ports of this host. */
class Pods {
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

describe("the documented commands for Kubernetes", () => {
  test(
    "a cluster of pods is bootstrapped, upgraded and restored, and survives lost disks @nightly",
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

  test("pods and commands use the documented certificates @slow", async ({ skip }) => {
    const shell = promisify(execFile);
    skip(
      (await shell("openssl", ["version"]).catch(() => undefined)) === undefined,
      "needs openssl",
    );
    const folder = await temporaryFolder();
    mkdirSync(join(folder, "credentials"));
    const shared = commandsIn(kubernetes, "tls.key");
    const script = [
      ...commandsIn(textOf("docs/guides/security.md"), "for pair in"),
      ...shared.filter((line) => !/^(kubectl|sed) /.test(line)),
    ];
    await shell("sh", ["-e", "-c", script.join("\n")], { cwd: join(folder, "credentials") });
    const edit = /^(sed .*) \| kubectl apply/.exec(shared.at(-1) ?? "")?.[1] ?? "";
    const { stdout: manifest } = await shell("sh", ["-c", edit], { cwd: root });

    const pods = new Pods(folder, await freeBasePort(10), manifest);
    await pods.kubectl("kubectl apply --filename deploy/kubernetes.yaml");
    await pods.kubectl("quorate bootstrap quorate:7000");
    await pods.probe("readiness", "quorate-1");
    expect(manifest).not.toContain("--secret-file");
  });
});
