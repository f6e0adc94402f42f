/**
 * Relays a client's connection to the leader if the client cannot reach the leader directly. A client that wants the status of a specific
 * member is relayed to that member in the same way.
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

/** Maximum number of unsent bytes on one side of the relay. Above it, the relay stops reading from the other side. */
const MAX_BUFFERED_BYTES = 2 ** 20;

/**
 * Relays a client's connection to the member `name`, and returns the connection's handler. If `name` is unreachable, falls back to `serve`.
 */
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
      // No warning if the client asked for a specific member. It only checks whether that member runs, and sees that another one answers.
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

/** Returns a handler that copies the frames of `source` to `target`. `source` returns `undefined` while that connection is opening. */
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
