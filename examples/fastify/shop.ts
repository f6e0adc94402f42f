// The state of the shop, and the code that changes it. The leader runs each command, and all members get its writes.

import { defineModule, defineQueue, table } from "quorate";

/** A hold that is not paid ends after this time. */
const HOLD_MS = 10 * 60_000;

export const expiry = defineQueue<{ seat: string; since: number }>("expiry");

/** An error keeps its plain fields on the way to the caller, so Fastify answers with this status. */
const conflict = (message: string) => Object.assign(new Error(message), { statusCode: 409 });

export const seats = defineModule("seats", {
  tables: { holds: table<{ user: string; since: number; isPaid: boolean }>() },
  commands: {
    reserve({ holds, enqueue }, seat: string, user: string) {
      if (holds.get(seat)) throw conflict(`${seat} is taken`);
      const hold = { user, since: Date.now(), isPaid: false };
      holds.set(seat, hold);
      enqueue(expiry, { seat, since: hold.since }, { delayMs: HOLD_MS });    // in the same log entry
      return hold;
    },
    markPaid({ holds }, seat: string, since: number) {
      const hold = holds.get(seat);
      if (hold?.since !== since) throw conflict(`the hold of ${seat} has expired`);
      holds.set(seat, { ...hold, isPaid: true });
    },
    expire({ holds }, seat: string, since: number) {
      const hold = holds.get(seat);
      if (hold?.since === since && !hold.isPaid) holds.delete(seat);
    },
  },
  queries: {
    hold: ({ holds }, seat: string) => holds.get(seat),
  },
});
