/**
 * Installs the packed package, and uses it in each set-up of the table in `docs/reference/compatibility.md`. Needs the npm registry, so only
 * `npm run test:separate -- installed` runs it.
 */

import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { cp, mkdir, mkdtemp, readFile, rm, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from "vitest";
import { TcpClientLink } from "../../src/raft/transport/tcp-client.ts";
import type { TlsOptions } from "../../src/raft/transport/tls.ts";
import { freePorts, temporaryFolder } from "../tools/cli/support.ts";
import { serviceFor, SHOP } from "../store/embed/application.ts";
import { strangers } from "../support/strangers.ts";
import { certificate } from "../raft/transport/fixtures.ts";
import { ROOT } from "../support/paths.ts";

const TOOLS = [
  "bun@1.5.0",
  "deno@2.9.10",
  "esbuild@0.28.2",
  "@vercel/ncc@0.45.0",
  "vitest@5.1.2",
  "jest@30.5.2",
  "tsx@4.23.18",
];

const CERTIFICATES = join(ROOT, "test/raft/transport/certificates");

const folder = await mkdtemp(join(tmpdir(), "quorate-setups-"));
/** The application, with the package and the tools in its `node_modules`. */
const app = join(folder, "app");
const tool = (name: string): string => join(app, "node_modules/.bin", name);

type Command = readonly [program: string, ...operands: string[]];

const RUNTIMES = {
  Node: [process.execPath],
  Bun: [tool("bun")],
  Deno: [tool("deno"), "run", "--allow-all"],
} as const satisfies Record<string, Command>;

const ENV = { ...process.env, NO_COLOR: "1", DENO_NO_UPDATE_CHECK: "1", DO_NOT_TRACK: "1" };

/** Returns the output of a program. Rejects with the output if it fails. */
async function run([program, ...operands]: Command, cwd = app, env = {}): Promise<string> {
  const options = { cwd, env: { ...ENV, ...env }, timeout: 240_000 };
  const { stdout } = await promisify(execFile)(program, operands, options).catch(
    (cause: Error & { readonly stdout: string }) => {
      throw new Error(`${cause.message}\n${cause.stdout}`, { cause });
    },
  );
  return stdout.trim();
}

/** Runs a program with a data folder and ports for the scenario. */
async function runScenario(command: Command, cwd = app, env = {}): Promise<string> {
  const place = { DATA: await temporaryFolder(), PORT: String(await freePorts()) };
  return run(command, cwd, { ...place, ...env });
}

/** Starts `quorate node` with each of the runtimes. Returns the addresses. */
async function startCluster(
  runtimes: readonly Command[],
  more: readonly string[] = [],
): Promise<string[]> {
  const [data, port] = [await temporaryFolder(), await freePorts()];
  const addresses = runtimes.map((_, n) => `127.0.0.1:${port + n}`);
  const peers = addresses.map((address, n) => `n${n + 1}=${address}`).join();
  for (const [n, [program, ...options]] of runtimes.entries()) {
    const member = [
      "node",
      "--id",
      `n${n + 1}`,
      "--data",
      join(data, `n${n + 1}`),
      "--peers",
      peers,
    ];
    const operands = [
      ...options,
      "node_modules/quorate/dist/bundles/src/tools/cli/main.js",
      ...member,
      ...more,
    ];
    const child = spawn(program, operands, { cwd: app, env: ENV, stdio: "ignore" });
    const ended = once(child, "exit");
    onTestFinished(async () => {
      child.kill("SIGKILL");
      await ended;
    });
  }
  return addresses;
}

let tarball = "";

beforeAll(async () => {
  await cp(new URL("application", import.meta.url), app, { recursive: true });
  await writeFile(join(app, "package.json"), '{ "type": "module" }');
  const packed = await run(["npm", "pack", "--silent", "--pack-destination", app], ROOT);
  tarball = join(app, packed);
  await run(["npm", "install", "--no-audit", tarball, ...TOOLS]);
}, 600_000);

afterAll(() => rm(folder, { recursive: true }));

describe("runtimes", () => {
  describe.each(Object.entries(RUNTIMES))("%s", (_, runtime) => {
    test("members run and restart", async () => {
      expect(await runScenario([...runtime, "member.mjs"])).toBe("jobs: 1, 2");
    });

    test("members run and restart with TLS", async () => {
      expect(await runScenario([...runtime, "member.mjs"], app, { CERTIFICATES })).toBe(
        "jobs: 1, 2",
      );
    });

    test("a member with TLS closes the connections of strangers, and keeps that of a client", async () => {
      const [address = ""] = await startCluster(
        [runtime],
        [
          `--tls-cert=${CERTIFICATES}/n1.crt`,
          `--tls-key=${CERTIFICATES}/n1.key`,
          `--tls-ca=${CERTIFICATES}/ca.crt`,
        ],
      );
      const onClose = vi.fn<() => void>();
      const connect = (tls: TlsOptions): Promise<unknown> => {
        const link = new TcpClientLink({ tls });
        onTestFinished(() => link.close());
        return link.connect(address, { onFrame: () => undefined, onClose });
      };
      await vi.waitFor(() => connect(certificate("client")), { timeout: 30_000 });

      await expect(connect(certificate("other-n2"))).rejects.toThrow(/closed|lost|connect/);
      await (await strangers(Number(address.split(":")[1]), 3)).closed(3);
      expect(onClose).not.toHaveBeenCalled();
    });
  });

  test.each(["Bun", "Deno"] as const)("simulate says in %s that it needs Node", async (name) => {
    await expect(run([...RUNTIMES[name], "simulate.mjs"])).rejects.toThrow(
      "run this test with Node",
    );
  });

  test.each(["Bun", "Deno"] as const)("a secret says in %s that it needs Node", async (name) => {
    const env = { QUORATE_SECRET: "a".repeat(32) };
    expect(await runScenario([...RUNTIMES[name], "member.mjs"], app, env)).toMatch(
      /^RAFT_UNSUPPORTED: QUORATE_SECRET .*use certificates/,
    );
  });

  test("members of Node, Bun and Deno form one cluster", async () => {
    const addresses = await startCluster(Object.values(RUNTIMES));
    const env = { ENDPOINTS: addresses.join() };

    expect(await run([process.execPath, "client.mjs"], app, env)).toBe("jobs: 1");
    await run([tool("quorate"), "status", "--ready", "--endpoints", addresses.join()]);
  });

  test("Node with --permission runs clients, and tells members what to do", async () => {
    const allowed = ["--allow-fs-read=*", "--allow-fs-write=*", "--allow-addons", "--allow-net"];
    const restricted = [process.execPath, "--permission", ...allowed] as const;
    const env = { ENDPOINTS: (await startCluster([RUNTIMES.Node])).join() };

    expect(await run([...restricted, "client.mjs"], app, env)).toBe("jobs: 1");
    expect(await runScenario([...restricted, "member.mjs"])).toMatch(
      /^RAFT_UNSUPPORTED: .*without --permission/,
    );
  });
});

/** Writes a service that names its modules like this, and returns its folder. */
async function serviceWith(name: string): Promise<string> {
  const service = await mkdtemp(join(app, "service-"));
  await writeFile(join(service, "shop.ts"), SHOP);
  await writeFile(join(service, "main.ts"), serviceFor(name));
  return service;
}

describe("a service in TypeScript whose member has a thread", () => {
  test("the output of tsc runs", async () => {
    const service = await serviceWith("./shop.js");
    const types = ["--types", "node", "--typeRoots", join(ROOT, "node_modules/@types")];
    const options = ["--strict", "--skipLibCheck", "--module", "nodenext", "--outDir", "out"];
    await run([join(ROOT, "node_modules/.bin/tsc"), ...types, ...options, "main.ts"], service);
    expect(await run([process.execPath, "out/main.js"], service)).toBe("5");
  });

  test("Node strips its types", async () => {
    expect(await run([process.execPath, "main.ts"], await serviceWith("./shop.ts"))).toBe("5");
  });

  test("tsx runs it", async () => {
    for (const loader of [[tool("tsx")], ["--import", "tsx"]])
      expect(
        await run([process.execPath, ...loader, "main.ts"], await serviceWith("./shop.js")),
      ).toBe("5");
  });
});

describe("vitest without a configuration", () => {
  test("the tests of a service pass with the installed package", async () => {
    expect(await runScenario([tool("vitest"), "run"])).toContain("2 passed");
  });

  test("the tests of a service pass with a linked package", async () => {
    // Outside of `node_modules`, vitest transforms the package like the code of the service.
    const [library, service] = [join(folder, "library"), join(folder, "service")];
    await cp(join(app, "node_modules/quorate"), library, { recursive: true });
    await symlink(join(app, "node_modules"), join(library, "node_modules"));
    await cp(new URL("application", import.meta.url), service, { recursive: true });
    await mkdir(join(service, "node_modules"));
    await symlink(library, join(service, "node_modules/quorate"));
    await symlink(join(app, "node_modules/vitest"), join(service, "node_modules/vitest"));

    expect(await runScenario([tool("vitest"), "run"], service)).toContain("2 passed");
  });
});

test("the tests of a service pass with Jest", async () => {
  const options = ["--testMatch=**/*.jest.mjs", "--testTimeout=120000", "--json"];
  const env = { NODE_OPTIONS: "--experimental-vm-modules" };
  const report: unknown = JSON.parse(await runScenario([tool("jest"), ...options], app, env));
  expect(report).toMatchObject({ numPassedTests: 3, numFailedTests: 0 });
});

/** Bundles `entry` into the folder `out`, and returns the path of the bundle. */
type Bundler = (entry: string, out: string, isExternal: boolean) => Promise<string>;

const esbuild =
  (format: string, file: string): Bundler =>
  async (entry, out, isExternal) => {
    const options = [`--format=${format}`, `--outfile=${join(out, file)}`];
    if (isExternal) options.push("--external:quorate");
    await run([tool("esbuild"), entry, "--bundle", "--platform=node", ...options]);
    return join(out, file);
  };

const ncc: Bundler = async (entry, out, isExternal) => {
  const entryPoints = ["", "/raft", "/raft/client", "/store/state-machine"].map(
    (path) => `quorate${path}`,
  );
  const external = isExternal ? entryPoints.flatMap((name) => ["--external", name]) : [];
  await run([tool("ncc"), "build", entry, "--no-cache", "--out", out, ...external]);
  return join(out, "index.mjs");
};

describe.each([
  ["esbuild for CommonJS", esbuild("cjs", "index.cjs")],
  ["esbuild for ES modules", esbuild("esm", "index.mjs")],
  ["ncc", ncc],
])("a bundle of %s", (_, bundle) => {
  test("a client runs without node_modules", async () => {
    const out = await temporaryFolder();
    const env = { ENDPOINTS: (await startCluster([RUNTIMES.Node])).join() };
    const file = await bundle("client.mjs", out, false);
    expect(await run([process.execPath, file], out, env)).toBe("jobs: 1");
  });

  test("members run if quorate is external", async () => {
    const out = await temporaryFolder();
    const file = await bundle("member.mjs", out, true);
    await run(["npm", "install", "--no-audit", "--prefix", out, tarball]);
    // Next to `node_modules`, a bundle that contains quorate can find the native packages, too.
    expect((await readFile(file, "utf8")).includes("RAFT_CORRUPT")).toBe(false);
    expect(await runScenario([process.execPath, file], out)).toBe("jobs: 1, 2");
  });

  test("a bundled member says that quorate must be external", async () => {
    const out = await temporaryFolder();
    const file = await bundle("member.mjs", out, false);
    expect(await runScenario([process.execPath, file], out)).toMatch(
      /^RAFT_UNSUPPORTED: .*--external:quorate/,
    );
  });
});
