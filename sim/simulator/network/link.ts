/**
 * A directed link: its current faults, and its messages in flight. Faults are counted or listed, so that they can
 * overlap and end in any order.
 */

import type { LossReason } from "../engine/trace.ts";
import type { NetworkModel } from "../schedule/schedule.ts";
import type { MessageType } from "../schedule/action.ts";
import type { SimEvent } from "../engine/scheduler.ts";

/** The properties of a link that a fault can change. */
export type LinkQuality = Pick<NetworkModel, "lossPpm" | "duplicatePpm" | "maxDelayUs">;

/** A copy of a message in flight. */
export interface Transit<Packet> {
  readonly packet: Packet;
  /** The event of its arrival, or of the next attempt. */
  event: SimEvent;
  /** Position in `transits`. */
  at: number;
}

/** A stream to one receiving process, as the sender knows it. The receiver may already be dead. */
export interface Stream<Process> {
  readonly sender: Process;
  readonly receiver: Process;
  /** Time at which the connection is established. */
  readonly readyUs: number;
  /** Number of resets of the link before the stream was opened. If the link has more by now, the stream is broken. */
  readonly resets: number;
}

export class Link<Packet, Process> {
  #cuts = 0;
  /**
   * Increases with each cut. Messages that were in flight at a cut are lost, even if the link heals before they would
   * arrive.
   */
  #cutEpoch = 0;
  /** Increases with each reset. */
  #resetEpoch = 0;
  readonly #filters: (readonly MessageType[])[] = [];
  readonly #qualities: LinkQuality[] = [];
  readonly #maxSizes: number[] = [];
  readonly #rates: number[] = [];
  readonly #echoesMs: number[] = [];
  /** No message arrives before this time. */
  cloggedUntilUs = 0;
  /** Arrival time of the last message in the stream. Later ones must not overtake it. */
  lastArrivalUs = 0;
  /** Time until which a link with limited bandwidth is busy with earlier messages. */
  busyUntilUs = 0;
  stream: Stream<Process> | undefined;
  /** Messages in flight, in no particular order. */
  readonly transits: Transit<Packet>[] = [];

  get isCut(): boolean {
    return this.#cuts > 0;
  }

  get resets(): number {
    return this.#resetEpoch;
  }

  /** A message is lost if this number changes between its departure and its arrival. */
  get epoch(): number {
    return this.#cutEpoch + this.#resetEpoch;
  }

  cut(): void {
    this.#cuts += 1;
    this.#cutEpoch += 1;
  }

  heal(): void {
    this.#cuts = Math.max(0, this.#cuts - 1);
  }

  reset(): void {
    this.#resetEpoch += 1;
  }

  filter(types: readonly MessageType[]): void {
    this.#filters.push(types);
  }

  unfilter(types: readonly MessageType[]): void {
    drop(this.#filters, types);
  }

  /** Loses all messages of more than `maxBytes`, like a path with a wrong MTU. */
  limitSize(maxBytes: number): void {
    this.#maxSizes.push(maxBytes);
  }

  /** Ends a limit of `limitSize`. */
  unlimitSize(maxBytes: number): void {
    drop(this.#maxSizes, maxBytes);
  }

  /** Changes the quality of the link. If several changes overlap, the last one counts. */
  spoil(quality: LinkQuality): void {
    this.#qualities.push(quality);
  }

  unspoil(quality: LinkQuality): void {
    drop(this.#qualities, quality);
  }

  /** Limits the bandwidth of the link. */
  narrow(bytesPerMs: number): void {
    this.#rates.push(bytesPerMs);
  }

  /** Ends a limit of `narrow`. */
  widen(bytesPerMs: number): void {
    drop(this.#rates, bytesPerMs);
  }

  /** Returns the current behaviour of the link: that of the network, with the faults of this link. */
  modelOf(network: NetworkModel): NetworkModel {
    const quality = this.#qualities.at(-1);
    return quality === undefined ? network : { ...network, ...quality };
  }

  /** Returns when a message that is sent now has left the sender, which depends on the bandwidth. */
  departureUs(nowUs: number, bytes: number, bytesPerMs: number): number {
    const limits = bytesPerMs > 0 ? [...this.#rates, bytesPerMs] : this.#rates;
    if (limits.length === 0) return nowUs;
    const takesUs = Math.ceil((bytes * 1000) / Math.min(...limits));
    this.busyUntilUs = Math.max(this.busyUntilUs, nowUs) + takesUs;
    return this.busyUntilUs;
  }

  add(packet: Packet, event: SimEvent): Transit<Packet> {
    const transit = { packet, event, at: this.transits.length };
    this.transits.push(transit);
    return transit;
  }

  remove({ at, event }: Transit<Packet>): void {
    event.run = undefined;
    const last = this.transits.pop();
    if (last === undefined || last.at === at) return;
    last.at = at;
    this.transits[at] = last;
  }

  /** Each message is delivered again after each of these times. */
  get echoesMs(): readonly number[] {
    return this.#echoesMs;
  }

  echo(afterMs: number): void {
    this.#echoesMs.push(afterMs);
  }

  unecho(afterMs: number): void {
    drop(this.#echoesMs, afterMs);
  }

  /** Returns why a message of this type and size is lost at once, if it is. */
  refusal(type: MessageType, bytes: number): LossReason | undefined {
    if (this.isCut) return "cut";
    if (this.#maxSizes.some((maxBytes) => bytes > maxBytes)) return "size";
    return this.#filters.some((types) => types.includes(type)) ? "filter" : undefined;
  }

  /** Ends all faults of the link. */
  clear(): void {
    this.#cuts = 0;
    this.#filters.length = 0;
    this.#qualities.length = 0;
    this.#maxSizes.length = 0;
    this.#rates.length = 0;
    this.#echoesMs.length = 0;
    this.cloggedUntilUs = 0;
    this.busyUntilUs = 0;
    this.lastArrivalUs = 0;
  }
}

function drop<Item>(items: Item[], item: Item): void {
  const at = items.indexOf(item);
  if (at !== -1) items.splice(at, 1);
}
