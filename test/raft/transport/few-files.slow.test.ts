/** Tests a member whose process may open only a few files. Uses the built code, in a separate process with `ulimit`. */

import { spawn } from "node:child_process";
import { mkdtemp, rm } from "node:fs/promises";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import { expect, onTestFinished, test } from "vitest";
import { Client } from "../../../src/store/client/client.ts";
import { TcpClientLink } from "../../../src/raft/transport/tcp-client.ts";

const SCRIPT = fileURLToPath(new URL("few-files-process.mjs", import.meta.url));
const OPEN_FILES = 128;

/** Starts the member and returns its address. */
async function startMember(): Promise<string> {
  const folder = await mkdtemp(join(tmpdir(), "quorate-few-files-"));
  const command = `ulimit -n ${OPEN_FILES} && exec "$0" "$@"`;
  const child = spawn("sh", ["-c", command, process.execPath, SCRIPT, folder], {
    stdio: ["ignore", "pipe", "inherit"],
  });
  const ended = new Promise((resolve) => child.once("exit", resolve));
  onTestFinished(async () => {
    child.kill("SIGKILL");
    await ended;
    await rm(folder, { recursive: true, force: true });
  });
  for await (const address of createInterface(child.stdout)) return address;
  throw new Error("the member has ended before it printed its address");
}

test("idle clients are refused before they use up the file descriptors that a member needs for its storage (only Linux: needs ulimit)", async () => {
  const address = await startMember();
  const client = Client.connect({ endpoints: [address], link: new TcpClientLink() });
  await client.put("key", "before");
  const idle = new TcpClientLink();
  onTestFinished(() => idle.close());
  const handler = { onFrame: (): void => undefined, onClose: (): void => undefined };
  const connectIdle = (): Promise<unknown> =>
    idle.connect(address, handler).then(
      () => undefined,
      (error: unknown) => error,
    );
  let refusal = await connectIdle();
  while (refusal === undefined) refusal = await connectIdle();
  // These connections never start a handshake.
  const port = Number(address.split(":").at(-1));
  for (let count = 0; count < OPEN_FILES; count += 1) {
    const socket = connect({ host: "127.0.0.1", port }).on("error", () => undefined);
    onTestFinished(() => void socket.destroy());
    await new Promise((resolve) => socket.once("connect", resolve).once("close", resolve));
  }

  for (let count = 0; count < 50; count += 1) await client.put("key", "x".repeat(64 * 1024));
  expect(refusal).toMatchObject({
    code: "RAFT_OVERLOADED",
    message: expect.stringContaining(`may open ${OPEN_FILES} files`),
  });
  await client.close();
});
