/** A TCP proxy on loopback whose connections a test can break. */

import { once } from "node:events";
import { connect, createServer, type AddressInfo, type Socket } from "node:net";
import { onTestFinished } from "vitest";
import { parseAddress } from "../../src/raft/util/address.ts";

export class TcpProxy {
  /** The address to which new connections are passed on. Without one, they are closed. */
  target: string | undefined;
  /** Number of connections so far. */
  accepted = 0;
  readonly #server = createServer((socket) => this.#passOn(socket));
  readonly #sockets = new Set<Socket>();

  /** Starts a proxy, which ends with the test. */
  static async start(target?: string): Promise<TcpProxy> {
    const proxy = new TcpProxy();
    proxy.target = target;
    await once(proxy.#server.listen(0, "127.0.0.1"), "listening");
    onTestFinished(() => {
      proxy.#server.close();
      proxy.cut();
    });
    return proxy;
  }

  get address(): string {
    return `127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  /** Closes all open connections. */
  flap(): void {
    for (const socket of this.#sockets) socket.destroy();
  }

  /** Closes all open connections, and all later ones. */
  cut(): void {
    this.target = undefined;
    this.flap();
  }

  #passOn(near: Socket): void {
    this.accepted += 1;
    if (this.target === undefined) return void near.destroy();
    const far = connect(parseAddress(this.target));
    this.#forward(near, far);
    this.#forward(far, near);
  }

  #forward(from: Socket, to: Socket): void {
    this.#sockets.add(from);
    from.setNoDelay(true).pipe(to);
    from.on("error", () => undefined);
    from.on("close", () => {
      this.#sockets.delete(from);
      to.destroy();
    });
  }
}
