/**
 * Runs `examples/s3-backup.ts` against SeaweedFS, and bootstraps a cluster from its backup. Needs the npm registry, and `weed` on the path,
 * for example from conda-forge. So only `npm run test:separate -- s3` runs it.
 */

import { execFile, spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { copyFile, symlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { promisify } from "node:util";
import { expect, onTestFinished, test } from "vitest";
import { freeBasePort } from "../../../bench/ports.ts";
import type { Embedded } from "../../../src/index.ts";
import { start } from "../../store/embed/members.ts";
import { freePorts, quorate, temporaryFolder } from "../../tools/cli/support.ts";
import { ROOT } from "../../support/paths.ts";

const PACKAGES = ["@aws-sdk/client-s3@3.1203.0", "@aws-sdk/lib-storage@3.1203.0"];
const BUCKET = "backups";

interface Recipe {
  readonly s3Client: (options: object) => object;
  readonly backUp: (db: Embedded, client: object, bucket: string, keep?: number) => Promise<string>;
}

async function installRecipe(): Promise<Recipe> {
  const folder = await temporaryFolder();
  await writeFile(join(folder, "package.json"), '{"type":"module"}');
  await promisify(execFile)("npm", ["install", "--no-audit", ...PACKAGES], { cwd: folder });
  const file = join(folder, "s3-backup.ts");
  await copyFile(join(ROOT, "examples/s3-backup.ts"), file);
  // A strict TypeScript project must accept the recipe.
  await symlink(ROOT, join(folder, "node_modules/quorate"));
  const types = ["--typeRoots", join(ROOT, "node_modules/@types"), "--types", "node"];
  const flags = ["--noEmit", "--strict", "--skipLibCheck", "--module", "nodenext", ...types];
  await promisify(execFile)(join(ROOT, "node_modules/.bin/tsc"), [...flags, file], { cwd: folder });
  return (await import(pathToFileURL(file).href)) as Recipe;
}

/** Starts a server with an empty bucket, and returns its URL. The test itself needs no signature. */
async function startServer(): Promise<string> {
  const [folder, base] = [await temporaryFolder(), await freeBasePort(8)];
  const ports = ["master", "volume", "filer", "s3"].flatMap((part, at) => [
    `-${part}.port=${base + at}`,
    `-${part}.port.grpc=${base + 4 + at}`,
  ]);
  const place = [`-dir=${folder}`, "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-s3.port.iceberg=0"];
  const args = [
    "server",
    "-s3",
    "-master.volumeSizeLimitMB=64",
    "-master.telemetry=false",
    ...place,
    ...ports,
  ];
  const identities = [
    { name: "anonymous", actions: ["Admin"] },
    {
      name: "shop",
      credentials: [{ accessKey: "shop", secretKey: "secret" }],
      actions: ["Read", "Write", "List"],
    },
  ];
  await writeFile(join(folder, "s3.json"), JSON.stringify({ identities }));
  const server = spawn("weed", [...args, "-s3.config=s3.json"], { cwd: folder, stdio: "ignore" });
  await once(server, "spawn");
  const ended = once(server, "close");
  onTestFinished(async () => {
    server.kill("SIGKILL");
    await ended;
  });
  const url = `http://127.0.0.1:${base + 3}`;
  const put = async (path: string, body?: string) =>
    (await fetch(`${url}/${path}`, { method: "PUT", body: body ?? null })).status;
  await expect.poll(() => put(BUCKET)).toBe(200);
  await expect.poll(() => put(`${BUCKET}/other`, "not a backup")).toBe(200);
  return url;
}

test("the recipe uploads backups of more than 5 MiB, keeps the last two of each cluster, and a cluster is bootstrapped from one", async () => {
  const [{ s3Client, backUp }, endpoint] = await Promise.all([installRecipe(), startServer()]);
  const credentials = { accessKeyId: "shop", secretAccessKey: "secret" };
  const client = s3Client({ endpoint, region: "local", forcePathStyle: true, credentials });
  const folder = await temporaryFolder();
  const db = await start({ data: join(folder, "old"), timeoutMs: 60_000 });
  const values = Array.from({ length: 13 }, () => randomBytes(1_000_000));
  for (const [at, value] of values.entries()) await db.put(`${at}`, value);

  await expect(backUp(db, client, "Invalid_Bucket")).rejects.toThrow(/bucket/i);
  expect((await db.get("_backup")).value).toBeUndefined();
  const names: string[] = [];
  while (names.length < 3) names.push(await backUp(db, client, BUCKET, 2));

  expect((await db.get("_backup")).value).toBeGreaterThan(0);
  // After a loss of all instances, an operator can bootstrap an empty cluster by mistake.
  const ofEmpty = await backUp(await start({ data: join(folder, "empty") }), client, BUCKET, 1);
  const listing = await (await fetch(`${endpoint}/${BUCKET}?list-type=2`)).text();
  expect(listing.match(/(?<=<Key>)[^<]+/g)).toEqual(["other", ...names.slice(1), ofEmpty]);
  const object = await fetch(`${endpoint}/${BUCKET}/${names[2]}`);
  // The tag of an upload in parts ends with their number.
  expect(object.headers.get("etag")).toMatch(/-3"$/);
  const file = join(folder, "backup");
  await writeFile(file, Buffer.from(await object.arrayBuffer()));

  const port = await freePorts();
  const discover = [0, 1, 2].map((n) => `127.0.0.1:${port + n}`);
  const fresh = await Promise.all(
    discover.map((address, n) => start({ data: join(folder, `${n}`), address, discover })),
  );
  expect(
    await quorate("bootstrap", `127.0.0.1:${port}`, "--backup", file, "--jobs=run"),
  ).toMatchObject({ code: 0 });
  for (const [at, value] of values.entries())
    expect(value.equals((await fresh[at % 3]?.get(`${at}`))?.value as Uint8Array)).toBe(true);
});
