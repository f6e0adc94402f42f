import { Socket } from "node:net";
import { expect, test } from "vitest";
import { CLIENT_LIMITS, FrameSocket } from "../../../src/raft/transport/frame-socket.ts";
import { frameOf } from "../../../src/raft/transport/frame.ts";
import { Pace } from "../../../src/raft/util/load-shedding.ts";
import { ManualClock } from "../../support/manual-clock.ts";

test("a socket stops reading a large frame for the rest of a busy turn", async () => {
  const [clock, socket] = [new ManualClock(), new Socket()];
  const frames = new FrameSocket(socket);
  frames.limit(CLIENT_LIMITS);
  frames.pace = new Pace(clock, 1000);
  frames.serve({ onFrame: () => undefined, onClose: () => undefined });
  const bytes = Buffer.concat(frameOf([new Uint8Array(3000)]).parts);

  socket.emit("data", bytes.subarray(0, 600));
  expect(socket.isPaused()).toBe(false);
  socket.emit("data", bytes.subarray(600, 1200));
  expect(socket.isPaused()).toBe(true);

  await clock.settle();
  expect(socket.isPaused()).toBe(false);
});
