/** Shares the limited number of client connections fairly, so that one client cannot keep the others out. */

/** The source of a client connection. */
export interface Origin {
  readonly host: string;
  /** The id that the client's process has chosen. It exposes a process that leaks connections, but not one that lies. */
  readonly process: string;
}

/** A connection that holds a place. */
export interface Place extends Origin {
  /** Time of the last frame in either direction, or of the handshake. */
  readonly usedAt: number;
  /** Whether the last frame came from the client. */
  readonly isWaiting: boolean;
}

/** Time without frames after which a connection gives its place to a new one, in milliseconds. Its client reconnects when it has a call. */
const IDLE_MS = 2000;

/**
 * Returns the connection that must make room for a new one, or `undefined` if the new one must be refused.
 *
 * A place is taken from the host that has the most, or within the newcomer's host from the process that has the most. It must have at
 * least two more than the newcomer, so that it cannot take the place back. Otherwise an idle connection makes room, unless its process has
 * fewer places than that of the newcomer.
 */
export function placeToTake<Held extends Place>(
  places: readonly Held[],
  newcomer: Origin,
  now: number,
): Held | undefined {
  const hosts = new Map<string, { count: number; readonly processes: Map<string, number> }>();
  for (const { host, process } of places) {
    const share = hosts.get(host) ?? { count: 0, processes: new Map<string, number>() };
    share.count += 1;
    share.processes.set(process, (share.processes.get(process) ?? 0) + 1);
    hosts.set(host, share);
  }
  const ofHost = ({ host }: Origin): number => hosts.get(host)?.count ?? 0;
  const ofProcess = ({ host, process }: Origin): number =>
    hosts.get(host)?.processes.get(process) ?? 0;
  const isGreedy = (place: Place): boolean => {
    const count = place.host === newcomer.host ? ofProcess : ofHost;
    return count(place) > count(newcomer) + 1;
  };
  const isSpare = (place: Place): boolean =>
    !place.isWaiting && now - place.usedAt >= IDLE_MS && ofProcess(place) >= ofProcess(newcomer);
  const goesBefore = (a: Place, b: Place): boolean =>
    (ofHost(a) - ofHost(b) || ofProcess(a) - ofProcess(b) || b.usedAt - a.usedAt) > 0;
  const firstOf = (candidates: readonly Held[]): Held | undefined =>
    candidates.reduce<Held | undefined>(
      (first, place) => (first === undefined || goesBefore(place, first) ? place : first),
      undefined,
    );
  return firstOf(places.filter(isGreedy)) ?? firstOf(places.filter(isSpare));
}
