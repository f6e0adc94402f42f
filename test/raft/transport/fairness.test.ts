/** Tests which connection makes room for a new one if they come from several hosts. */

import type { Socket } from "node:net";
import { PassThrough } from "node:stream";
import { describe, expect, test } from "vitest";
import { type Place, placeToTake } from "../../../src/raft/transport/tcp-server.ts";
import { WaitingRoom } from "../../../src/raft/util/ports.ts";
import { ManualTimers } from "../../support/manual-clock.ts";

function newRoom(size: number): (host: string) => Socket {
  const room = new WaitingRoom({ clock: new ManualTimers(), size, timeoutMs: 1000 });
  let remotePort = 0;
  return (remoteAddress) => {
    remotePort += 1;
    const stream: unknown = Object.assign(new PassThrough(), { remoteAddress, remotePort });
    room.enter(stream as Socket);
    return stream as Socket;
  };
}

/** The first letter of a name is the host, and the second one the process. A name that ends with "z" is idle. */
const placeOf = (name: string): Place & { readonly name: string } => ({
  name,
  host: name.charAt(0),
  process: name.charAt(1),
  usedAt: 0,
  isWaiting: !name.endsWith("z"),
});

describe("a full waiting room", () => {
  test("strangers of one host displace only each other", () => {
    const enter = newRoom(32);
    const others = [enter("b"), enter("b"), enter("c")];

    const crowd = Array.from({ length: 1000 }, () => enter("a"));

    expect(others.filter(({ destroyed }) => destroyed)).toEqual([]);
    expect(crowd.filter(({ destroyed }) => !destroyed)).toEqual(crowd.slice(-29));
  });

  test("strangers with many addresses go before a newer client that has two connections", () => {
    const enter = newRoom(32);
    for (let host = 0; host < 32; host += 1) enter(`old ${host}`);
    const client = [enter("b"), enter("b")];

    for (let host = 0; host < 30; host += 1) enter(`new ${host}`);

    expect(client.filter(({ destroyed }) => destroyed)).toEqual([]);
  });
});

describe("the place that a new client takes", () => {
  test.each([
    ["a host that names a new process each time gives way", "a1 a2 a3 b1", "c1", "a1"],
    ["the largest process of the largest host gives way", "b1 b1 a1 a2 a2", "c1", "a2"],
    ["a greedy host gets no more by naming a new process", "a1 a2 a3 b1", "a4", undefined],
    ["a host with one place more keeps it", "a1 a1 b1", "b2", undefined],
    ["a greedy process gives way before an idle one", "a1z a2 a2", "a3", "a2"],
    ["a greedy process does not displace an idle one", "a1z a2 a2", "a2", undefined],
    ["a process replaces its own idle connection", "a1 a2 a2z", "a2", "a2z"],
  ])("%s", (_, places, newcomer, taken) => {
    const place = placeToTake(places.split(" ").map(placeOf), placeOf(newcomer), 10_000);
    expect(place?.name).toBe(taken);
  });
});
