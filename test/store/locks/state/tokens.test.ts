/** Fencing tokens after an import has raised them. */

import { expect, test } from "vitest";
import { StoreMachine } from "../../../../src/store/member/state-machine.ts";
import { encodeCommand, type StoreCommand } from "../../../../src/store/protocol/commands.ts";

test("raised tokens outlast a snapshot, never fall, and follow the log index when it has passed them", async () => {
  let machine = new StoreMachine();
  const apply = async (index: number, command: StoreCommand) =>
    (await machine.apply([{ index, term: 1, time: 0, payload: encodeCommand(command) }]))[0];
  const acquire = (index: number) =>
    apply(index, {
      type: "acquire",
      name: `${index}`,
      lease: 1,
      request: index,
      mode: "write",
      wait: false,
    });
  await apply(1, { type: "grant-lease", ttlMs: 60_000, host: "h", process: 1 });

  await apply(2, { type: "raise-tokens", above: 100 });
  expect(await acquire(3)).toMatchObject({ state: { token: 101 } });
  const snapshot = machine.snapshot();
  machine = new StoreMachine();
  await machine.restore(snapshot);
  await apply(4, { type: "raise-tokens", above: 50 });

  expect(await acquire(5)).toMatchObject({ state: { token: 102 } });
  expect(await acquire(500)).toMatchObject({ state: { token: 500 } });
});
