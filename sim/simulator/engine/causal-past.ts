/** Finds the events that can have caused a violation. */

import type { TraceEvent } from "./trace.ts";

/**
 * Returns the events that can have caused a violation of the nodes in `about`: the earlier events of these nodes and,
 * for each message that they received, the earlier events of its sender. Events without a node, such as faults and
 * calls of clients, are always included. The order stays the same.
 */
export function causalPast(
  events: readonly TraceEvent[],
  about: Iterable<number>,
): readonly TraceEvent[] {
  const nodes = new Set(about);
  const packets = new Set<number>();
  const past: TraceEvent[] = [];
  for (const event of events.toReversed()) {
    if (event.type === "send" && packets.has(event.packet)) nodes.add(event.node);
    if ("node" in event && !nodes.has(event.node)) continue;
    if (event.type === "deliver") packets.add(event.packet);
    past.push(event);
  }
  return past.toReversed();
}
