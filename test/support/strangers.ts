/** Connections that occupy a port without ever saying who they are. */

import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { onTestFinished, vi } from "vitest";
import { systemClock } from "../../src/raft/interfaces/clock.ts";
import { ManualTimers } from "./manual-clock.ts";

export interface StrangerOptions {
  /** The start of a request, which each connection sends and never completes. */
  readonly says?: Uint8Array | string | undefined;
  /** Whether each connection that is closed is replaced at once. */
  readonly reconnects?: boolean;
}

export interface Strangers {
  /** Resolves when the server has closed this many connections in total. */
  closed(count: number): Promise<void>;
}

/** Lets the timers of `systemClock` run only when the test advances the returned clock. */
export function manualSystemTimers(): ManualTimers {
  const clock = new ManualTimers();
  const spy = vi.spyOn(systemClock, "setTimer").mockImplementation(clock.setTimer.bind(clock));
  onTestFinished(() => spy.mockRestore());
  return clock;
}

/** Lets `systemClock.now` return the property `now` of the result. */
export function manualSystemTime(): { now: number } {
  const time = { now: systemClock.now() };
  const spy = vi.spyOn(systemClock, "now").mockImplementation(() => time.now);
  onTestFinished(() => spy.mockRestore());
  return time;
}

/** Sends 1,000 requests at once in one connection, and ends it. Returns how many of them a server in this process has parsed. */
export async function requestsParsedOf(port: number, path: string, headers = ""): Promise<number> {
  let parsed = 0;
  const count = (): void => void (parsed += 1);
  subscribe("http.server.request.start", count);
  const socket = connect(port, "127.0.0.1").on("error", () => undefined);
  socket.resume().end(`GET ${path} HTTP/1.1\r\nhost: localhost\r\n${headers}\r\n`.repeat(1000));
  await new Promise((resolve) => socket.once("close", resolve));
  unsubscribe("http.server.request.start", count);
  return parsed;
}

/** Opens `count` connections. They end with the test. */
export async function strangers(
  port: number,
  count: number,
  { says, reconnects = false }: StrangerOptions = {},
): Promise<Strangers> {
  const sockets = new Set<Socket>();
  const events = new EventTarget();
  let closed = 0;
  let isOver = false;
  const open = (): Socket => {
    const socket = connect(port, "127.0.0.1").resume();
    if (says !== undefined) socket.write(says);
    sockets.add(socket);
    socket.on("error", () => undefined);
    return socket.once("close", () => {
      sockets.delete(socket);
      closed += 1;
      events.dispatchEvent(new Event("close"));
      if (reconnects && !isOver) open();
    });
  };
  onTestFinished(() => {
    isOver = true;
    for (const socket of sockets) socket.destroy();
  });
  const connected = (): Promise<unknown> =>
    new Promise((resolve) => open().once("connect", resolve).once("close", resolve));
  // In batches that fit into the smallest backlog of an operating system.
  for (let left = count; left > 0; left -= 100)
    await Promise.all(Array.from({ length: Math.min(left, 100) }, connected));
  return {
    async closed(wanted) {
      const isReached = (): boolean => closed >= wanted;
      while (!isReached()) await once(events, "close");
    },
  };
}
