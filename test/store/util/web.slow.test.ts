/** Tests the reading of bodies. */

import { PassThrough } from "node:stream";
import { setImmediate } from "node:timers/promises";
import { expect, test } from "vitest";
import { systemClock } from "../../../src/raft/interfaces/clock.ts";
import { readBody } from "../../../src/store/util/web.ts";
import { collectGarbage } from "../../support/garbage.ts";

test("a body that arrives byte by byte does not keep an object for each byte", async () => {
  const request = new PassThrough();
  const body = readBody({ headers: {}, openBody: () => request }, systemClock);
  const bytes = Array.from({ length: 10_000 }, (_, at) => at % 251);

  const chunks = bytes.map((byte) => {
    const chunk = Buffer.of(byte);
    request.emit("data", chunk);
    return new WeakRef(chunk);
  });
  // A weak reference keeps its target until the current task ends.
  await setImmediate();
  collectGarbage();
  const kept = chunks.filter((chunk) => chunk.deref() !== undefined).length;
  request.emit("end");

  expect(await body).toEqual(Buffer.from(bytes));
  expect(kept).toBeLessThan(1000);
});
