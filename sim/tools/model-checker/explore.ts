/**
 * Searches all reachable worlds breadth first, so that the path to the first violation is short. Each world is explored once.
 */

import { Violation } from "./violation.ts";
import { Visited } from "./visited.ts";
import { stepsOf, Worlds, type Step } from "./world.ts";
import type { Setup } from "./beginning.ts";

export interface Progress {
  /** Number of worlds that were reached. */
  readonly states: number;
  /** Number of moves since the beginning, without those that no other server notices. */
  readonly depth: number;
}

export interface Exploration extends Progress {
  /** Whether all worlds within the bounds were explored. */
  readonly isWhole: boolean;
  /** Number of different combinations of server states. Some were reached with different messages on their way. */
  readonly situations: number;
  /** Number of different states of a single server. */
  readonly servers: number;
  /** Number of different messages. */
  readonly messages: number;
  readonly found: Found | undefined;
}

export interface Found {
  readonly violation: Violation;
  /** The moves from the beginning to the violation. */
  readonly steps: readonly Step[];
}

/** Number of worlds between two calls of `goesOn`. */
const WORLDS_PER_CALL = 1024;

/**
 * Explores the worlds of a setup until a property is violated. Calls `goesOn` now and then, and stops if it returns
 * `false`.
 */
export function explore(
  setup: Setup,
  goesOn: (progress: Progress) => boolean = () => true,
): Exploration {
  const worlds = new Worlds(setup);
  const visited = new Visited(worlds.orders);
  visited.add(worlds.first, { parent: 0, position: 0 });
  let depth = 0;
  const end = (isWhole: boolean, found?: Found): Exploration => {
    const { count: states, situations } = visited;
    return { states, situations, depth, isWhole, ...worlds.counts, found };
  };
  for (let number = 0, nextDepth = 1; number < visited.count; number += 1) {
    if (number === nextDepth) {
      depth += 1;
      nextDepth = visited.count;
    }
    if (visited.isSurpassed(number)) continue;
    const world = visited.get(number);
    let position = 0;
    for (const next of worlds.after(world)) {
      const { after } = next;
      const isViolation = after instanceof Violation;
      const isNew = !isViolation && visited.add(after, { parent: number, position });
      const violation = isNew ? worlds.check(world, next) : isViolation ? after : undefined;
      if (violation !== undefined) {
        const steps = [...pathTo(visited, worlds, number), ...stepsOf(next)];
        depth = steps.length;
        return end(false, { violation, steps });
      }
      position += 1;
    }
    if (number % WORLDS_PER_CALL === 0 && !goesOn({ states: visited.count, depth }))
      return end(false);
  }
  return end(true);
}

/** Returns the moves that lead to a world. */
function pathTo(visited: Visited, worlds: Worlds, last: number): readonly Step[] {
  const path: (readonly Step[])[] = [];
  for (let number = last; number > 0;) {
    const { parent, position } = visited.originOf(number);
    const next = [...worlds.after(visited.get(parent))][position];
    if (next !== undefined) path.push(stepsOf(next));
    number = parent;
  }
  return path.toReversed().flat();
}
