/**
 * Installs the packed package into the examples of `docs/guides/frameworks.md`, and does what a developer does. Needs the npm registry, so only
 * `npm run test:separate -- frameworks` runs it. `npm run test:separate -- frameworks -t SvelteKit` runs one part.
 */

/* oxlint-disable vitest/expect-expect -- `expectFreshCode` and `expectWorkingBuild` have the assertions. */

import { execFile, spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import {
  cpSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeAll, describe, expect, test, vi } from "vitest";
import { ROOT } from "../support/paths.ts";
import { connect } from "../../src/index.ts";
import { freePorts, temporaryFolder } from "../tools/cli/support.ts";
import { IDS, memberEnvironment, Project, Running } from "../support/example.ts";
import type { Environment } from "../support/example.ts";
import { exampleReadme, guideText } from "../support/guides.ts";

const WAIT = { timeout: 90_000, interval: 200 };

/** The files of an example, and how to use it. */
interface Recipe {
  readonly example: string;
  readonly dev: string;
  /** The file of the module, and the one with the worker and the cron job. */
  readonly shop: string;
  readonly workers: string;
  /** The extension with which `shop` imports another TypeScript file. */
  readonly importExtension: string;
}

interface Framework extends Recipe {
  readonly build: string;
  /** All that a host needs to run the build. */
  readonly deployed: readonly string[];
  /** Whether the build runs the file that calls `embed`. */
  readonly bootstrapsCluster: boolean;
  /** Adds routes for `HANDLERS`, as the guide says. */
  readonly addHandlers?: (service: Service) => void;
}

/** All three handlers as one. The dashboard reads its files at run time, so a tracer must find them. */
const HANDLERS = `
import { dashboardHandler } from "quorate/admin";
import { httpHandler } from "quorate/integrations";
const [page, http] = [dashboardHandler(db, { allowChanges: true }), httpHandler(db)];
const pick = (url: string) => (url.includes("/admin") ? page : url.includes("/v1/") ? http : db.handler);
const handler: Pick<typeof page, "fetch"> = { fetch: (request) => pick(request.url).fetch(request) };
`;

const GUIDE = guideText("embedding");

/** Returns the code of a route, from the table in the guide. */
function routeOf(framework: string): string {
  const row = GUIDE.split("\n").find((line) => line.startsWith(`| ${framework} |`));
  return `${HANDLERS}${row?.split("`")[1]};\n`;
}

const EXPRESS: Framework = {
  example: "express",
  dev: "npm run dev",
  shop: "shop.ts",
  workers: "main.ts",
  importExtension: ".ts",
  build: "npm run build",
  deployed: ["main.ts", "shop.ts", "node_modules", "package.json"],
  bootstrapsCluster: false,
};

const NEXT: Framework = {
  example: "nextjs",
  dev: "npm run dev",
  shop: "lib/shop.ts",
  workers: "lib/db.ts",
  importExtension: ".ts",
  build: "npm run build",
  deployed: [".next/standalone"],
  bootstrapsCluster: true,
  addHandlers: (service) =>
    service.write(
      "app/[...all]/route.ts",
      `import { db } from "../../lib/db";${routeOf("Next.js")}`,
    ),
};

const FRAMEWORKS: Readonly<Record<string, Framework>> = {
  Express: EXPRESS,
  Hono: {
    ...EXPRESS,
    example: "hono",
    addHandlers: (service) =>
      service.edit("main.ts", "const server", `const path = "*";${routeOf("Hono")}const server`),
  },
  NestJS: {
    ...EXPRESS,
    example: "nestjs",
    shop: "src/shop.ts",
    workers: "src/db.module.ts",
    importExtension: "",
    deployed: ["dist", "node_modules", "package.json"],
  },
  "Next.js with Turbopack": NEXT,
  "Next.js with webpack": {
    ...NEXT,
    dev: "npm run dev -- --webpack",
    build: "npm run build -- --webpack",
  },
  Nuxt: {
    ...NEXT,
    example: "nuxt",
    dev: "npm run dev -- --host 127.0.0.1",
    // Nuxt 4.8.0 calls a deprecated option of its own parser.
    build: "NODE_OPTIONS=--disable-warning=OXC_PARSER_EXPERIMENTAL_RAW_TRANSFER npm run build",
    shop: "server/quorate/shop.ts",
    workers: "server/plugins/db.ts",
    deployed: [".output"],
    bootstrapsCluster: false,
    addHandlers: (service) => {
      // Nuxt renders pages for all paths that have no route of their own.
      const code = `import { db } from "~~/server/plugins/db";${routeOf("Nuxt")}`;
      for (const path of ["readyz", "metrics", "admin", "v1/[...]"])
        service.write(`server/routes/${path}.ts`, code);
    },
  },
  "React Router": {
    ...NEXT,
    example: "react-router",
    dev: "npm run dev -- --host 127.0.0.1 --port $PORT",
    shop: "app/shop.ts",
    workers: "app/db.server.ts",
    deployed: ["build", "server.js", "node_modules", "package.json", "app/shop.ts"],
    bootstrapsCluster: false,
    addHandlers: (service) => {
      service.write("app/all.ts", `import { db } from "./db.server";${routeOf("React Router")}`);
      service.edit("app/routes.ts", "[", '[route("*", "all.ts"), ');
    },
  },
  SvelteKit: {
    ...NEXT,
    example: "sveltekit",
    dev: "npm run dev -- --host 127.0.0.1 --port $PORT",
    shop: "src/lib/server/shop.ts",
    workers: "src/lib/server/db.ts",
    deployed: ["build", "node_modules", "package.json", "src/lib/server/shop.ts"],
    addHandlers: (service) =>
      service.write(
        "src/routes/[...all]/+server.ts",
        `import { db } from "../../lib/server/db";${routeOf("SvelteKit")}`,
      ),
  },
};

const scratch = await mkdtemp(join(tmpdir(), "quorate-frameworks-"));
let tarball = "";

/** Returns the output of a shell command. Rejects with the output if it fails. */
async function sh(
  command: string,
  cwd: string,
  env: NodeJS.ProcessEnv = process.env,
): Promise<string> {
  const { stdout, stderr } = await promisify(execFile)("sh", ["-c", command], {
    cwd,
    env,
    timeout: 300_000,
  }).catch((cause: Error & { readonly stdout: string }) => {
    throw new Error(`${cause.message}\n${cause.stdout}`, { cause });
  });
  return stdout + stderr;
}

/** An example from the package, with its dependencies. */
class Service extends Project {
  #env: NodeJS.ProcessEnv = {};

  static async install(example: string): Promise<Service> {
    const service = new Service(await temporaryFolder());
    const { NODE_ENV: _, ...inherited } = process.env;
    const own = Object.entries(inherited).filter(
      ([name]) => !/^(?:VITEST|TEST$|npm_config_local_prefix)/.test(name),
    );
    const PATH = [join(service.folder, "node_modules/.bin"), inherited["PATH"]].join(":");
    service.#env = {
      ...Object.fromEntries(own),
      PATH,
      NO_COLOR: "1",
      NUXT_TELEMETRY_DISABLED: "1",
      NEXT_TELEMETRY_DISABLED: "1",
    };
    cpSync(join(scratch, "package/examples", example), service.folder, { recursive: true });
    await service.sh(`npm install --no-audit ${tarball}`);
    return service;
  }

  sh(command: string): Promise<string> {
    return sh(command, this.folder, this.#env);
  }

  start(command: string, environment: Environment, cwd = this.folder): Running {
    const env = { ...this.#env, ...environment };
    return new Running(spawn("sh", ["-c", `exec env ${command}`], { cwd, env, detached: true }));
  }

  read(file: string): string {
    return readFileSync(join(this.folder, file), "utf8");
  }

  write(file: string, text: string): void {
    mkdirSync(dirname(join(this.folder, file)), { recursive: true });
    writeFileSync(join(this.folder, file), text);
  }
}

async function reserve(port: number, seat: string, user: string): Promise<string> {
  const options = {
    method: "POST",
    headers: { "content-type": "application/json" },
    signal: AbortSignal.timeout(60_000),
  };
  return (await fetch(`http://127.0.0.1:${port}/seats/${seat}/${user}`, options)).text();
}

async function statusesOf(responses: readonly Promise<Response>[]): Promise<number[]> {
  return (await Promise.all(responses)).map(({ status }) => status).toSorted((a, b) => a - b);
}

/** Waits until the service listens, and its watcher has noticed the last change. */
async function answers(
  running: Running,
  port: number,
  user: string,
  expected: string,
): Promise<void> {
  await vi.waitFor(
    async () =>
      expect(await reserve(port, "A1", user).catch(String), running.output).toBe(expected),
    WAIT,
  );
}

/** Starts the development mode, and changes the command, a file that it imports, the handler and the cron function. */
async function expectFreshCode(
  service: Service,
  { dev, shop, workers, importExtension }: Recipe,
): Promise<void> {
  const port = await freePorts();
  service.edit(workers, '"0 7 * * *"', "{ everyMs: 1000 }");
  const running = service.start(dev, { PORT: `${port}` });
  await answers(running, port, "ann", "A1 belongs to ann");
  await running.shows(/mail to ann: A1/g);
  await running.shows(/daily report/g, 2);
  expect(await service.sh("quorate kv range")).toContain("seats/owners/A1\tann");

  const words = join(dirname(shop), "words.ts");
  service.write(words, 'export const verb = "is for";\n');
  service.write(
    shop,
    `import { verb } from "./words${importExtension}";\n${service.read(shop).replace("belongs to", "${verb}")}`,
  );
  await answers(running, port, "bob", "A1 is for ann");
  service.edit(words, "is for", "stays with");
  await answers(running, port, "bob", "A1 stays with ann");

  service.write(
    workers,
    service.read(workers).replace("mail to", "letter to").replace("daily report", "new report"),
  );
  await vi.waitFor(async () => {
    await reserve(port, "A1", "bob");
    expect(running.output).toContain("new report");
  }, WAIT);
  const before = running.output.length;
  for (let seat = 0; seat < 10; seat += 1) await reserve(port, `B${seat}`, "bob");
  await running.shows(/letter to bob/g, 10);
  await running.shows(/new report/g, 4);
  expect(running.output.slice(before)).not.toMatch(/mail to|daily report|listens on/);
  expect(running.output).not.toMatch(/warn .*are ignored|MaxListeners/);
  await running.interrupt();
}

/** Uses the three handlers through the framework. */
async function expectHandlers(origin: string): Promise<void> {
  const ask = async (path: string, body?: RequestInit["body"], more = {}): Promise<string> => {
    const headers = { "content-type": "application/json", "x-forwarded-proto": "http", ...more };
    const post = body === undefined ? {} : ({ method: "POST", body, duplex: "half" } as const);
    const response = await fetch(origin + path, { headers, ...post });
    return `${response.status} ${await response.text()}`;
  };
  const value = "ü".repeat(500_000);
  const change = ["/admin?do=save-key", '{"key":"page","json":"1"}'] as const;

  expect(await ask("/readyz")).toBe("200 ready\n");
  expect(await ask("/metrics")).toMatch(/^200 # HELP/);
  expect(await ask("/admin?file=style.css")).toContain(":root");
  expect(await ask(...change, { origin, "content-type": "text/plain" })).toMatch(/^200/);
  expect(await ask(...change, { origin: "http://other.example" })).toMatch(/^403/);
  expect(await ask("/v1/keys/put", new Blob([Buffer.alloc(9 * 2 ** 20)]).stream())).toMatch(/^413/);
  expect(await ask("/v1/keys/put", JSON.stringify({ key: "k", value }))).toMatch(/^200/);
  expect((await ask("/v1/keys/get", '{"key":"k"}')).includes(value)).toBe(true);
}

/** Builds the service, and runs three instances from a copy in an empty folder. Kills the leader, and stops the others. */
async function expectWorkingBuild(
  service: Service,
  { build, deployed, bootstrapsCluster, addHandlers }: Framework,
): Promise<void> {
  addHandlers?.(service);
  expect(await service.sh(build)).not.toMatch(/warning/i);
  expect(existsSync(join(service.folder, "quorate-data"))).toBe(bootstrapsCluster);
  const host = await temporaryFolder();
  for (const path of [...deployed, ...(bootstrapsCluster ? ["quorate-data"] : [])])
    cpSync(join(service.folder, path), join(host, path), {
      recursive: true,
      verbatimSymlinks: true,
    });
  const { scripts } = JSON.parse(service.read("package.json")) as { scripts: { start: string } };
  await rm(service.folder, { recursive: true });

  const [port, memberPort] = [await freePorts(), await freePorts()];
  const instances = IDS.map((id, at) => {
    // The first instance has the default folder, which the build may have bootstrapped.
    const QUORATE_DATA = at === 0 ? "" : join(host, id);
    const environment = {
      ...memberEnvironment(id, memberPort),
      QUORATE_DATA,
      PORT: `${port + at}`,
      HOSTNAME: "127.0.0.1",
      // These two are for SvelteKit.
      PROTOCOL_HEADER: "x-forwarded-proto",
      BODY_SIZE_LIMIT: "Infinity",
    };
    return { id, port: port + at, running: service.start(scripts.start, environment, host) };
  });
  for (const each of instances) await answers(each.running, each.port, each.id, "A1 belongs to n1");
  expect(instances[0]?.running.output.includes("Its data was moved")).toBe(bootstrapsCluster);
  if (addHandlers !== undefined) await expectHandlers(`http://127.0.0.1:${port}`);

  const client = connect(IDS.map((_, at) => `127.0.0.1:${memberPort + at}`));
  const { id: leader } = await client.waitForLeader();
  await client.close();
  await instances.find(({ id }) => id === leader)?.running.stop("SIGKILL");
  const others = instances.filter(({ id }) => id !== leader);
  for (const each of others) {
    expect(await reserve(each.port, "A1", "bob")).toBe("A1 belongs to n1");
    expect(await reserve(each.port, "A2", "bob")).toBe("A2 belongs to bob");
  }
  await vi.waitFor(
    () => expect(others.map(({ running }) => running.output).join()).toContain("mail to bob: A2"),
    WAIT,
  );
  for (const { id, running } of others) {
    // NestJS ends by sending the signal again.
    expect([0, null]).toContain(await running.stop());
    expect(running.output).toContain(`${id} info  stopped`);
    expect(running.output).not.toMatch(/are ignored/);
  }
}

/** Lets the module import a file, and that file a package. The output of a tracer needs both. */
function addImports(service: Service, { example, shop }: Framework): void {
  service.write(
    "node_modules/verbs/package.json",
    '{ "name": "verbs", "version": "1.0.0", "type": "module", "main": "index.js" }',
  );
  service.write("node_modules/verbs/index.js", 'export const verb = "belongs to";\n');
  service.write(join(dirname(shop), "words.js"), 'export { verb } from "verbs";\n');
  const code = service.read(shop).replace("belongs to", "${verb}");
  service.write(shop, `import { verb } from "./words.js";\n${code}`);
  if (example === "nextjs") service.edit("next.config.ts", '"quorate"', '"quorate", "verbs"');
}

beforeAll(async () => {
  await sh(`npm pack --silent --pack-destination ${scratch}`, ROOT);
  tarball = join(scratch, readdirSync(scratch)[0] ?? "");
  await sh(`tar -xf ${tarball}`, scratch);
}, 300_000);

afterAll(() => rm(scratch, { recursive: true }));

describe.each(Object.entries(FRAMEWORKS))("%s", { timeout: 600_000 }, (_, framework) => {
  test("the development mode runs only the new code after each change, with the old data", async () => {
    await expectFreshCode(await Service.install(framework.example), framework);
  });

  test("three instances of the build survive the loss of the leader, and stop cleanly", async () => {
    const service = await Service.install(framework.example);
    if (!framework.deployed.includes("node_modules")) addImports(service, framework);
    await expectWorkingBuild(service, framework);
  });
});

test("React Router prerenders a page without starting workers, and finishes a request during its shutdown", async () => {
  const service = await Service.install("react-router");
  service.write("react-router.config.ts", 'export default { prerender: ["/about"] };');
  service.write("app/about.tsx", "export default () => <p>about</p>;");
  service.write(
    "app/late.tsx",
    `import { db } from "./db.server";
    export async function loader() {
      await new Promise((resolve) => (process.once("SIGTERM", resolve), console.log("loading")));
      return (await db.put("late", 1)).status;
    }
    export default ({ loaderData }: { loaderData: string }) => <p>{loaderData}</p>;`,
  );
  service.edit("app/routes.ts", "[", '[route("about", "about.tsx"), route("late", "late.tsx"), ');
  service.edit("app/db.server.ts", "void db.queue", 'console.log("the workers start");\n$&');
  const output = await service.sh("npm run build");
  expect(output).toMatch(/Prerender/);
  expect(output).not.toContain("the workers start");

  const port = await freePorts();
  const running = service.start("NODE_ENV=production node server.js", { PORT: `${port}` });
  await answers(running, port, "ann", "A1 belongs to ann");
  const page = fetch(`http://127.0.0.1:${port}/late`).then((response) => response.text());
  await running.shows(/loading/g);

  expect(await running.stop()).toBe(0);
  expect(await page).toContain("<p>ok</p>");
}, 600_000);

test("the recipes of the guide share logins and rate limits between two processes", async () => {
  const service = await Service.install("hono");
  // hono-rate-limiter does not accept Hono 5 yet.
  await service.sh(
    "npm install --no-audit hono@4.13.29 hono-rate-limiter@0.5.4 better-auth@1.7.33",
  );
  const blocks = exampleReadme("hono").matchAll(/```ts\n(import [^]*?)```/g);
  const recipes = [...blocks].map(([, code]) => code).join("");
  // Each process has its own users, so only the store can tell the second one about a session.
  const database = `import { memoryAdapter } from "better-auth/adapters/memory";
    const database = memoryAdapter({ user: [], account: [] });\n`;
  service.edit("main.ts", "app.get(", `${database}${recipes}app.get(`);
  service.edit(
    "main.ts",
    "enabled: true",
    'enabled: true, sendResetPassword: async ({ token }) => console.log("token", token)',
  );
  await service.sh("npm run build");
  const [port, origin] = [await freePorts(), "http://shop.example"];
  const settings = {
    NODE_ENV: "production",
    BETTER_AUTH_URL: origin,
    BETTER_AUTH_SECRET: randomUUID(),
  };
  const first = service.start("npm start", { ...settings, PORT: `${port}` });
  await answers(first, port, "ann", "A1 belongs to ann");
  const second = service.start("npm start", { ...settings, PORT: `${port + 1}` });
  await answers(second, port + 1, "bob", "A1 belongs to ann");
  const auth = (at: number, path: string, body?: object, cookie = "") =>
    fetch(`http://127.0.0.1:${port + at}/api/auth/${path}`, {
      headers: {
        origin,
        cookie,
        "content-type": "application/json",
        "x-forwarded-for": "192.0.2.1",
      },
      ...(body && { method: "POST", body: JSON.stringify(body) }),
    });
  const ann = { name: "ann", email: "ann@shop.example", password: "a long password" };

  const seats = Array.from({ length: 30 }, (_, at) => reserve(port + (at % 2), "A1", "bob"));
  expect((await Promise.all(seats)).filter((text) => text.startsWith("A1"))).toHaveLength(18);

  const [cookie] =
    (await auth(0, "sign-up/email", ann)).headers.get("set-cookie")?.split(";") ?? [];
  const sessionAt = async (at: number) => (await auth(at, "get-session", undefined, cookie)).json();
  expect(await sessionAt(1)).toMatchObject({ user: { name: "ann" } });
  await auth(1, "sign-out", {}, cookie);
  expect(await sessionAt(0)).toBeNull();

  await auth(0, "request-password-reset", ann);
  const [token] = await first.shows(/^token (\S+)/gm);
  const resets = [token, token, "x".repeat(5000)].map((each) =>
    auth(0, "reset-password", { token: each, newPassword: "another password" }),
  );
  expect(await statusesOf(resets)).toEqual([200, 400, 400]);

  const logins = [0, 1, 0, 1].map((at) => auth(at, "sign-in/email", ann));
  expect(await statusesOf(logins)).toEqual([401, 401, 401, 429]);
}, 600_000);

describe.each(["turbopack", "webpack"])(
  "Next.js without settings, with %s",
  { timeout: 600_000 },
  (bundler) => {
    test("connect works in the standalone output, and embed names the setting", async () => {
      const service = await Service.install("nextjs");
      service.edit("next.config.ts", 'serverExternalPackages: ["quorate"], ', "");
      await expect(service.sh(`next build --${bundler}`)).rejects.toThrow(
        /leave quorate out of it, with serverExternalPackages/,
      );

      const [port, address] = [await freePorts(), `127.0.0.1:${await freePorts()}`];
      const modules = ["--modules", join(service.folder, "lib/shop.ts")];
      service.start(
        `quorate node --id n1 --peers n1=${address} --data data ${modules.join(" ")}`,
        {},
      );
      rmSync(join(service.folder, "instrumentation.ts"));
      service.write(
        "lib/db.ts",
        `import { connect } from "quorate";\nexport const db = connect("${address}");\n`,
      );
      expect(await service.sh(`next build --${bundler}`)).not.toMatch(/warning/i);
      const running = service.start("npm start", { PORT: `${port}`, HOSTNAME: "127.0.0.1" });

      await answers(running, port, "ann", "A1 belongs to ann");
      expect(await service.sh("find .next -name 'koffi*' -o -name 'classic-level*'")).toBe("");
    });
  },
);

test.each([
  { dev: "nodemon --ext ts --exec node main.ts", watcher: "nodemon@3.1.15" },
  { dev: "tsx watch main.ts", watcher: "tsx@4.23.18" },
])(
  "$dev restarts the service after each change, and only then",
  { timeout: 600_000 },
  async ({ dev, watcher }) => {
    const service = await Service.install("express");
    await service.sh(`npm install --no-audit ${watcher}`);
    await expectFreshCode(service, { ...EXPRESS, dev });
  },
);
