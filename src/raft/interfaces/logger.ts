/** Log messages for operators. Programs should listen to events instead. */

/** Receives the log of a member or a client. `console` is a logger. Each call gets one line of text. The methods must not throw. */
export interface Logger {
  /** Logs a normal event, such as a new leader. */
  info(message: string): void;
  /** Logs a problem that an operator should look at, such as a disk that is getting full. */
  warn(message: string): void;
  /** Logs a failure, such as a member that stops or a disk that is full. */
  error(message: string): void;
}
