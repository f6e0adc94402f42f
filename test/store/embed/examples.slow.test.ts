/** Runs `examples/first` and the Fastify example. The tests with faults and with pm2 are a part of `npm run tool -- acceptance`. */

import { spawnSync } from "node:child_process";
import { readdirSync, readFileSync } from "node:fs";
import { connect } from "node:net";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { expect, onTestFinished, test, vi } from "vitest";
import { createSecret } from "../../../src/index.ts";
import { freePorts, LONG_TIMEOUT_MS, quorate } from "../../tools/cli/support.ts";
import { ask, IDS, memberEnvironment, Project } from "../../support/example.ts";
import { exampleReadme, FRAMEWORKS, guideText } from "../../support/guides.ts";
import { ROOT } from "../../support/paths.ts";

const textOf = (path: string): string => readFileSync(join(ROOT, path), "utf8");

const OWNER = /A1 belongs to (\w+)\n/g;

test("the examples in TypeScript compile in strict mode, and have no casts", () => {
  const files = ["first", "fastify"]
    .flatMap((folder) =>
      readdirSync(join(ROOT, "examples", folder)).map((name) => join(folder, name)),
    )
    .filter((name) => name.endsWith(".ts"))
    .map((name) => join(ROOT, "examples", name));
  const options =
    `--ignoreConfig --noEmit --strict --noUncheckedIndexedAccess --erasableSyntaxOnly --skipLibCheck
    --allowImportingTsExtensions --target es2025 --module nodenext --types node`.split(/\s+/);
  const tsc = join(ROOT, "node_modules/typescript/bin/tsc");

  const compiled = spawnSync(process.execPath, [tsc, ...options, ...files], { encoding: "utf8" });

  expect(compiled).toMatchObject({ status: 0, stdout: "" });
  const code = files.map((file) => readFileSync(file, "utf8").replaceAll(/\/[/*].*/g, ""));
  expect(code.join("").match(/.*(\bas\b|\bany\b|\w![.,;)]).*/g)).toBeNull();
});

test("the guides to frameworks quote whole files of their examples, which have the same module", () => {
  const folders = ["express", ...FRAMEWORKS];
  // The recipes for logins are not a part of an example.
  const pages = [guideText("frameworks"), ...FRAMEWORKS.map(exampleReadme)].map((text) =>
    text.replace(/^## Logins[^]*/m, ""),
  );
  const quotes = pages.flatMap((text, at) =>
    [...text.matchAll(/```[jt]s\n(?:\/\/ (.*)\n)?([^]*?)```/g)].map(([, file, code]) => ({
      path: `examples/${folders[at]}/${file}`,
      code,
    })),
  );
  const shops = [
    "hono",
    "nestjs/src",
    "nextjs/lib",
    "nuxt/server/quorate",
    "react-router/app",
    "sveltekit/src/lib/server",
  ].map((folder) => textOf(`examples/${folder}/shop.ts`));

  expect(quotes.map(({ code }) => code)).toEqual(quotes.map(({ path }) => textOf(path)));
  expect(new Set(shops)).toEqual(new Set([quotes[0]?.code]));
});

test("the first program runs its workflow alone, ends after Ctrl-C, and has its data after a restart", async () => {
  const project = await Project.of("first");
  for (const user of ["ann", "bob"]) {
    const program = project.run("main.ts", {}, user);
    expect(await program.shows(OWNER)).toEqual(["ann"]);
    await program.shows(/\{ key: 'A1', value: \{ user: 'ann' \} \}/g);
    if (user === "ann") await program.shows(/charging ann\n[^]*ticket for ann\n/g);
    expect(await program.stop("SIGINT")).toBe(0);
  }
});

test("the first program runs unchanged as three processes, which agree on the owner", async () => {
  const [project, port] = [await Project.of("first"), await freePorts()];
  const programs = IDS.map((id) => project.run("main.ts", memberEnvironment(id, port), id));
  const owners = await Promise.all(programs.map((program) => program.shows(OWNER)));
  expect(new Set(owners.flat()).size).toBe(1);
  const output = (): string => programs.map((program) => program.output).join("");
  await vi.waitFor(
    () => expect(output()).toContain(`ticket for ${owners[0]?.[0]}`),
    LONG_TIMEOUT_MS,
  );
  expect(await Promise.all(programs.map((program) => program.stop("SIGINT")))).toEqual([0, 0, 0]);
});

test("the guide's commands make one cluster of three instances of the first example", async () => {
  const [project, port] = [await Project.of("first"), await freePorts()];
  // On one host, a list of addresses stands for the name, and each instance must be told its own.
  const addresses = IDS.map((_, at) => `127.0.0.1:${port + at}`);
  project.edit("main.ts", "embed({", "$& address: process.env.ADDRESS,");
  const [, variables = "", file = "", command = ""] =
    /^export (.*)\nnode (\S+).*\nnpx quorate (.*?) +#/m.exec(
      guideText("deploy")
        .replace("node server.js", "node main.ts")
        .replaceAll("shop.internal:7000", addresses.join())
        .replace("SECRET=...", `SECRET=${createSecret()}`),
    ) ?? [];
  for (const [, name = "", value] of variables.matchAll(/(\w+)=(\S+)/g)) vi.stubEnv(name, value);
  onTestFinished(() => void vi.unstubAllEnvs());

  const programs = addresses.map((ADDRESS, at) =>
    project.run(file, { ADDRESS, QUORATE_DATA: `data/${at}` }, `user${at}`),
  );
  await Promise.all(programs.map((program) => program.shows(/listens on/g)));
  expect(await quorate(...command.split(" "))).toMatchObject({ code: 0 });

  const owners = await Promise.all(programs.map((program) => program.shows(OWNER)));
  expect(new Set(owners.flat()).size).toBe(1);
});

test("three instances of the Fastify example share their seats, their lock and their delayed jobs", async () => {
  const [project, port] = [await Project.of("fastify"), await freePorts()];
  project.edit("shop.ts", "10 * 60_000", "4_000");
  const ports = [port, port + 1, port + 2];
  const environment = { PORT: `${port}`, MEMBER_PORT: `${await freePorts()}` };
  const service = project.run("three.ts", environment);
  await service.listening(3);

  const buyers = await Promise.all(ports.map((at) => ask(at, "/seats/A1", { user: `${at}` })));
  const clicks = await Promise.all(ports.map((at) => ask(at, "/seats/A1/payment", {})));
  const unpaid = await ask(port, "/seats/A2", { user: "bob" });

  expect(buyers.map(({ status }) => `${status}`).toSorted()).toEqual(["200", "409", "409"]);
  expect(clicks.map(({ body }) => body["charged"]).filter(Boolean)).toEqual([true]);
  expect(unpaid).toMatchObject({ status: 200, body: { user: "bob", isPaid: false } });
  expect(await ask(port, "/seats/A3", null)).toMatchObject({ status: 400 });
  await vi.waitFor(
    async () => expect(await ask(port + 1, "/seats/A2")).toMatchObject({ status: 404 }),
    LONG_TIMEOUT_MS,
  );
  expect(await ask(port + 2, "/seats/A1")).toMatchObject({ status: 200, body: { isPaid: true } });
  expect(await fetch(`http://127.0.0.1:${port}/readyz`)).toMatchObject({ status: 200 });
  expect(await service.stop("SIGINT")).toBe(0);
});

test("the Fastify example answers a connection that it has accepted before SIGTERM, although the request comes later", async () => {
  const [project, port] = [await Project.of("fastify"), await freePorts()];
  project.edit("server.ts", "setTimeout(2_000)", `setTimeout(${LONG_TIMEOUT_MS})`);
  const onConnection = 'app.server.on("connection", () => console.log("accepted"));';
  project.edit("server.ts", "const address =", `${onConnection}\n$&`);
  const service = project.run("server.ts", { PORT: `${port}` });
  await service.listening();
  const socket = connect(port, "127.0.0.1");
  const answer = buffer(socket).then(String);
  await service.shows(/accepted/g);

  const stopped = service.stop("SIGTERM");
  await vi.waitFor(() => expect(ask(port, "/seats/A1")).rejects.toThrow("ECONN"), {
    interval: 1,
    timeout: LONG_TIMEOUT_MS,
  });
  socket.write("GET /seats/A1 HTTP/1.1\r\nhost: shop\r\n\r\n");

  expect(await answer).toContain("A1 is free");
  expect(await stopped).toBe(0);
});

test("the Fastify example runs under node:cluster, and its workers answer their last request and end after SIGTERM", async () => {
  const [project, port] = [await Project.of("fastify"), await freePorts()];
  const paying = 'console.log("paying"); await setTimeout(1_000,';
  project.edit("server.ts", "await setTimeout(200,", paying);
  // The member can move twice before the payment ends. On an overloaded host, that takes longer than a call waits by default.
  project.edit(
    "server.ts",
    "embed({",
    `$& timeoutMs: ${LONG_TIMEOUT_MS}, leaseTtlMs: ${LONG_TIMEOUT_MS},`,
  );
  const service = project.run("cluster.ts", { PORT: `${port}` });
  await service.listening(3);

  const buyers = await Promise.all(IDS.map((user) => ask(port, "/seats/A1", { user })));
  // `fetch` keeps its connection alive.
  const payment = fetch(`http://127.0.0.1:${port}/seats/A1/payment`, { method: "POST" });
  await service.shows(/paying/g);
  const stopped = service.stop();

  expect(buyers.map(({ status }) => `${status}`).toSorted()).toEqual(["200", "409", "409"]);
  expect(await (await payment).json()).toEqual({ charged: true });
  expect(await stopped).toBe(0);
});

test("the Fastify example replaces a worker of node:cluster that is killed before it listens", async () => {
  const [project, port] = [await Project.of("fastify"), await freePorts()];
  const dying = 'if (cluster.worker?.id === 1) process.kill(process.pid, "SIGKILL"); $&';
  project.edit("cluster.ts", 'await import("./server.ts");', dying);

  const service = project.run("cluster.ts", { PORT: `${port}` });

  await service.listening(3);
  expect(service.output).toContain("has ended with SIGKILL");
  expect(await service.stop()).toBe(0);
});

test("the Fastify example says why it ends if no worker of node:cluster can start", async () => {
  const project = await Project.of("fastify");
  project.edit("cluster.ts", 'await import("./server.ts");', "process.exit(3);");

  const service = project.run("cluster.ts");

  expect(await service.shows(/ended before they listened/g, 3)).toHaveLength(3);
  expect(service.output).toContain("has ended with the exit code 3");
});
