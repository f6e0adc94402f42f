/**
 * Passes the connection of a client on to the leader, because the client cannot reach the leader itself. A client that wants the status of a
 * certain member is passed on to that one in the same way.
 *
 * The relay copies frames without reading them, and never answers or repeats a request. So the leader applies the client's own role and limits,
 * and the end of the relay is only a lost connection for the client: its session makes it safe to send the unanswered commands again.
 */

import { messageOf, RaftError } from "../errors.ts";
import type { Connection, ConnectionHandler } from "../interfaces/transport.ts";
import { Scope } from "../util/scope.ts";
import type { Settings } from "./options.ts";

/** Maximum time in milliseconds to connect to the other member. By default, the client waits twice as long. */
const CONNECT_TIMEOUT_MS = 1000;

/** Number of unsent bytes on one connection above which the relay stops reading the other one. */
const MAX_BUFFERED_BYTES = 2 ** 20;

/** Returns the handler of the client's connection. If this member cannot connect to the member `name` either, the handler of `serve` takes over. */
export function relay(
  client: Connection,
  name: string,
  serve: () => ConnectionHandler | undefined,
  { transport, clock, logger }: Pick<Settings, "transport" | "clock" | "logger">,
): ConnectionHandler {
  const opening = new Scope(clock).endAfter(CONNECT_TIMEOUT_MS);
  let onward: Connection | undefined;
  let handler: ConnectionHandler | undefined;
  let isClosed = false;

  const open = async (): Promise<void> => {
    try {
      const responses = copyingTo(client, () => onward);
      onward = await transport.relay(client, name, responses, opening.signal);
      handler = copyingTo(onward, () => client);
      if (isClosed) onward.close();
    } catch (error) {
      if (isClosed) return;
      const reason = opening.hasEnded
        ? `no connection within ${CONNECT_TIMEOUT_MS} ms`
        : messageOf(error);
      // A client that asks for a certain member only wants to know whether it runs, and notices who answers.
      if (client.relayTo === name)
        logger.warn(`cannot pass a client on to the leader ${name}: ${reason}`);
      handler = serve();
      if (handler === undefined) client.close();
    } finally {
      opening.dispose();
    }
  };
  open().catch(() => client.close());

  return {
    onFrame(frame) {
      if (handler !== undefined) return handler.onFrame(frame);
      throw new RaftError("RAFT_BAD_FRAME", "the client has sent a frame before the leader has");
    },
    onDrained: () => handler?.onDrained?.(),
    onClose(error) {
      isClosed = true;
      opening.end();
      handler?.onClose(error);
    },
  };
}

/** Returns the handler of the connection `source`, which may still be opening. */
function copyingTo(target: Connection, source: () => Connection | undefined): ConnectionHandler {
  return {
    onFrame(frame) {
      target.send(frame);
      if (target.bufferedBytes > MAX_BUFFERED_BYTES) source()?.setPaused?.(true);
    },
    onDrained: () => target.setPaused?.(false),
    onClose: () => target.close(),
  };
}
