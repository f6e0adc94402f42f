/** The hook for a state that depends on the wall clock. The members of such a state machine compare their clocks. */

/**
 * Returns a function that adds time information to commands, or `undefined`. The leader calls it before it appends commands, and passes
 * each payload through the returned function. `origin` is the agreed wall-clock time (milliseconds since 1970) minus the cluster time, and
 * rarely changes within a term. It is `undefined` if no majority of the clocks agrees. Neither function may throw.
 */
export type Stamping = (term: number, origin: number | undefined) => Stamper | undefined;

/** Converts a payload before the leader appends it to the log. `apply` receives the converted payload. */
export type Stamper = (payload: Uint8Array) => Uint8Array;

/**
 * Returns the time in milliseconds since 1970 on which a majority of the members agrees, or `undefined` if no majority agrees. Local reads
 * do not get this function. A query may use the time to wait for a command that is due, but the answer must not depend on the time.
 */
export type AgreedTime = () => number | undefined;
