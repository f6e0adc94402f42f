/** A relay on loopback that delays all bytes in both directions. */

import { once } from "node:events";
import { connect, createServer, type AddressInfo, type Socket } from "node:net";

/** The addresses of a member. */
export interface Place {
  readonly listen: string;
  /** The address for the other members: that of `line`, if there is one. */
  readonly address: string;
  readonly line?: Disposable;
}

/** Returns the place of a member that listens on `port`. With `rttMs`, it is behind a new line, which the caller must dispose of. */
export async function placeAt(port: number, rttMs: number | undefined): Promise<Place> {
  const listen = `127.0.0.1:${port}`;
  if (rttMs === undefined) return { listen, address: listen };
  const line = new LongLine(rttMs);
  return { listen, address: await line.leadTo(port), line };
}

class LongLine implements Disposable {
  readonly #roundTripMs: number;
  // A cluster that has failed to start must not keep the benchmark running.
  readonly #server = createServer().unref();

  constructor(roundTripMs: number) {
    this.#roundTripMs = roundTripMs;
  }

  /** Passes connections on to a port of this host. Resolves with the address of the relay. */
  async leadTo(port: number): Promise<string> {
    this.#server.on("connection", (near) => {
      const far = connect(port, "127.0.0.1");
      // Timers cut off fractions of a millisecond.
      this.#forward(near, far, Math.ceil(this.#roundTripMs / 2));
      this.#forward(far, near, Math.floor(this.#roundTripMs / 2));
    });
    await once(this.#server.listen(0, "127.0.0.1"), "listening");
    return `127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  /** Open connections end with their members. */
  [Symbol.dispose](): void {
    this.#server.close();
  }

  /** Timers with the same delay keep their order. */
  #forward(from: Socket, to: Socket, delayMs: number): void {
    const later = (action: () => void): void => {
      if (delayMs === 0) action();
      else setTimeout(action, delayMs);
    };
    from.setNoDelay(true).on("error", () => undefined);
    from.on("close", () => later(() => to.destroy()));
    from.on("data", (data) => later(() => to.write(data)));
  }
}
