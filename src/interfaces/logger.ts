/** Log messages for operators. Programs should listen to events instead. */

/** Receives the log of a member or a client. `console` is a logger. Each call gets one line of text. The methods must not throw. */
export interface Logger {
  info(message: string): void;
  warn(message: string): void;
  error(message: string): void;
}

/** Discards all messages. This is the default. */
export const silentLogger: Logger = {
  info: () => undefined,
  warn: () => undefined,
  error: () => undefined,
};
