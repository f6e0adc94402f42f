/** Starts embedded members for tests. */

import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import type { Worker } from "node:worker_threads";
import { onTestFinished } from "vitest";
import { embed, type Embedded, type EmbedOptions, type Logger } from "../../../src/index.ts";
import { freePorts, temporaryFolder } from "../../tools/cli/support.ts";

/** Collects log lines. */
export class Lines implements Logger {
  text = "";
  #onLine: () => void = () => undefined;

  readonly info = (line: string): void => {
    this.text += `${line}\n`;
    this.#onLine();
  };
  readonly warn = this.info;
  readonly error = this.info;

  async shows(pattern: RegExp): Promise<void> {
    while (!pattern.test(this.text)) await new Promise<void>((resolve) => (this.#onLine = resolve));
  }
}

/** Calls `embed`, by default without a thread, which is faster. The result is closed at the end of the test. */
export async function start(options: EmbedOptions): Promise<Embedded> {
  const db = await embed({ thread: false, logger: new Lines(), ...options });
  // With `discover`, the last voters would wait for successors.
  onTestFinished(() => db.close({ timeoutMs: 1 }));
  return db;
}

/** Returns the options of three members with new folders. */
export async function threeMembers(): Promise<{
  readonly peers: string;
  readonly addressOf: (n: number) => string;
  readonly optionsOf: (n: number) => { id: string; data: string; peers: string };
}> {
  const [folder, port] = [await temporaryFolder(), await freePorts()];
  const addressOf = (n: number): string => `127.0.0.1:${port + n - 1}`;
  const peers = [1, 2, 3].map((n) => `n${n}=${addressOf(n)}`).join();
  return {
    peers,
    addressOf,
    optionsOf: (n) => ({ id: `n${n}`, data: join(folder, `n${n}`), peers }),
  };
}

/** Resolves with the next thread of a member. tsx has threads of its own, but starts them from that of the member. */
export async function nextThread(): Promise<Worker> {
  return ((await once(process, "worker")) as [Worker])[0];
}

/** Sends a request to `db.handler`, and returns the status and the body. */
export async function ask(db: Embedded, path: string): Promise<string> {
  const server = createServer(db.handler).listen(0, "127.0.0.1");
  await once(server, "listening");
  try {
    const response = await fetch(
      `http://127.0.0.1:${(server.address() as AddressInfo).port}${path}`,
    );
    return `${response.status} ${await response.text()}`;
  } finally {
    server.close().closeAllConnections();
  }
}
