// What a service does with the package: members on disk, a lock, a job, and a restart. It is copied next to an installed package.

import { readFileSync } from "node:fs";
import { join } from "node:path";
import { fileStorage, levelTables, RaftNode, TcpTransport } from "quorate/raft";
import { connect } from "quorate";
import { kvStore } from "quorate/store/state-machine";
import { TcpClientLink } from "quorate/raft/client";
import { useStore } from "./use-store.mjs";

/** Starts three members twice with the same data. Returns the number of finished jobs after each start. */
export async function scenario() {
  const { DATA, PORT, CERTIFICATES } = process.env;
  const read = (file) => readFileSync(join(CERTIFICATES, file));
  const tlsOf = (name) =>
    CERTIFICATES && { cert: read(`${name}.crt`), key: read(`${name}.key`), ca: read("ca.crt") };
  const members = [0, 1, 2].map((n) => ({
    id: `n${n + 1}`,
    address: `127.0.0.1:${Number(PORT) + n}`,
  }));
  const start = ({ id }) =>
    RaftNode.start({
      id,
      members,
      ...kvStore({ tables: levelTables(join(DATA, id, "state")) }),
      storage: fileStorage(join(DATA, id), { segmentBytes: 1024 * 1024 }),
      transport: new TcpTransport({ tls: tlsOf(id) }),
    });
  const run = async () => {
    const nodes = await Promise.all(members.map(start));
    const endpoints = members.map(({ address }) => address);
    const link = new TcpClientLink({ tls: tlsOf("client") });
    const jobs = await useStore(connect({ endpoints, link, timeoutMs: 30_000 }));
    await Promise.all(nodes.map((node) => node.stop()));
    return jobs;
  };
  return [await run(), await run()];
}
