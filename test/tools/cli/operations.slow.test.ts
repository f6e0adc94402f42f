/** Runs the commands of the guides for operators, with members in this process. So these commands cannot differ from what works. */

import { execFile } from "node:child_process";
import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { freeBasePort } from "../../../bench/ports.ts";
import { clusterArguments, Program, startMember, temporaryFolder, TIMING } from "./support.ts";
import type { Ended, Member } from "./support.ts";
import { MINUTE, textOf, kubernetes, commandsIn, outputOf, Pods } from "./operations.support.ts";
import { ROOT } from "../../support/paths.ts";

const deploy = textOf("docs/guides/deploy.md");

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

  test("a reload does not end a member that has just started (only Linux: imitates systemd)", async () => {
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
    "a cluster grows, shrinks, moves and survives lost disks with the documented commands",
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

describe("the documented commands for Kubernetes", () => {
  test("pods and commands use the documented certificates", async ({ skip }) => {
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
    const edits = shared.flatMap((line) => /^(sed .*) \| kubectl apply/.exec(line)?.[1] ?? []);
    const [manifest = "", nightly] = await Promise.all(
      edits.map(async (edit) => (await shell("sh", ["-c", edit], { cwd: ROOT })).stdout),
    );
    expect(nightly).toMatch(/^ *- \{ name: QUORATE_TLS_CERT/m);
    expect(nightly).not.toContain("QUORATE_SECRET_FILE");

    const pods = new Pods(folder, await freeBasePort(10), manifest);
    await pods.kubectl("kubectl apply --filename deploy/kubernetes.yaml");
    await pods.kubectl("quorate bootstrap quorate:7000");
    await pods.probe("readiness", "quorate-1");
    expect(manifest).not.toContain("--secret-file");
  });
});
