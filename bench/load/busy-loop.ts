/** Imitates a busy service: in each turn of the event loop, the handler of a socket blocks for a while. */

import { once } from "node:events";
import { connect, createServer, type AddressInfo } from "node:net";

/** Starts to block each turn for `turnMs`. Returns the function that ends this. */
export async function blockTurns(turnMs: number): Promise<() => void> {
  const never = new Int32Array(new SharedArrayBuffer(4));
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const sender = connect((server.address() as AddressInfo).port, "127.0.0.1").setNoDelay();
  server.once("connection", (socket) => {
    server.close();
    socket.on("data", () => {
      // It sleeps, so that the result does not depend on the number of cores.
      Atomics.wait(never, 0, 0, turnMs);
      if (sender.writable) sender.write(".");
    });
  });
  sender.write(".");
  return () => void sender.end();
}
