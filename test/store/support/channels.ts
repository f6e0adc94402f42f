/** Reads the events of a channel. */

import type { ChannelEvent, PlainValue } from "../../../src/index.ts";

/** Returns the data of the next messages, and "gap" for each gap. */
export async function take(
  events: AsyncIterator<ChannelEvent>,
  count: number,
): Promise<PlainValue[]> {
  const found: PlainValue[] = [];
  while (found.length < count) {
    const event = (await events.next()).value as ChannelEvent;
    found.push(event.type === "gap" ? "gap" : event.data);
  }
  return found;
}
