/** Finds free ports for the servers that the benchmark and the tests start. */

import { createServer } from "node:net";
import { RaftError } from "../src/raft/errors.ts";
import { systemRandom } from "../src/raft/util/random.ts";

/**
 * Start of the port range for members. The range is below the ephemeral ports, so that no outgoing connection takes the port of a stopped
 * member.
 */
const LOWEST_PORT = 20_000;
const HIGHEST_PORT = 32_000;
const PORT_ATTEMPTS = 100;

/**
 * Returns the first of `count` consecutive free ports on this host. Another program can take them before they are used; then
 * call this again.
 */
export async function freeBasePort(count: number): Promise<number> {
  for (let attempt = 0; attempt < PORT_ATTEMPTS; attempt += 1) {
    const base = LOWEST_PORT + Math.floor(systemRandom() * (HIGHEST_PORT - LOWEST_PORT - count));
    const ports = Array.from({ length: count }, (_, offset) => base + offset);
    const free = await Promise.all(ports.map(isFree));
    if (free.every(Boolean)) return base;
  }
  throw new RaftError(
    "RAFT_ADDRESS_IN_USE",
    `found no ${count} consecutive free ports in ${PORT_ATTEMPTS} attempts`,
  );
}

function isFree(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const server = createServer();
    server.once("error", () => resolve(false));
    server.listen(port, "127.0.0.1", () => server.close(() => resolve(true)));
  });
}
