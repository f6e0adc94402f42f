/** Runs one case of the transport conformance suite against a wrong transport or client link. */

import { expect } from "vitest";
import { systemClock, type Clock } from "../../../src/raft/interfaces/clock.ts";
import { transportConformance, type TransportFixture } from "../../../src/store/testing/index.ts";
import { MemoryNetwork, MemoryTransport } from "../../../src/raft/transport/memory.ts";
import type { ClientLink } from "../../../src/raft/interfaces/transport.ts";
import { failedCases } from "./support.ts";

export type Implementation = new (
  ...parts: ConstructorParameters<typeof MemoryTransport>
) => MemoryTransport;

/**
 * Runs the case `caseName` twice: with the memory transport, which is correct, and with a wrong transport or client link.
 * Returns the names of the failed cases.
 */
export async function failuresWith(
  caseName: string,
  Transport: Implementation,
  wrap?: (link: ClientLink) => ClientLink,
): Promise<{ readonly correct: readonly string[]; readonly wrong: readonly string[] }> {
  const correct = await failuresOf(caseName, () => harnessOf(MemoryTransport, systemClock));
  const wrong = await failuresOf(caseName, () => harnessOf(Transport, fastClock, wrap));
  return { correct, wrong };
}

/** A clock that runs a hundred times as fast, so that cases that fail by a timeout end soon. */
const fastClock: Clock = {
  now: () => 100 * systemClock.now(),
  wallTime: () => systemClock.wallTime(),
  defer: (callback) => systemClock.defer(callback),
  soon: (callback) => systemClock.soon(callback),
  setTimer: (ms, callback) => systemClock.setTimer(ms / 100, callback),
};

function harnessOf(
  Transport: Implementation,
  clock: Clock,
  wrapLink: (link: ClientLink) => ClientLink = (link) => link,
): TransportFixture {
  const network = new MemoryNetwork({ clock });
  let port = 0;
  return {
    clock,
    transport: (_name, address) => new Transport(network, address ?? `memory:${(port += 1)}`),
    addressOf: (transport) =>
      transport instanceof MemoryTransport ? transport.address : "not of this network",
    clientLink: () => wrapLink(network.clientLink("client")),
  };
}

async function failuresOf(
  caseName: string,
  open: () => TransportFixture,
): Promise<readonly string[]> {
  const cases = transportConformance(open).filter((each) => each.name === caseName);
  expect(cases.map((each) => each.name)).toEqual([caseName]);
  return failedCases(cases);
}
