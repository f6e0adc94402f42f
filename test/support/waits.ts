/** Does for a state machine what its node does with a query that waits. */

import { Wait } from "../../src/raft/interfaces/waiting.ts";

/** Resolves with the answer to a query, which `ask` repeats each time it is woken. `onWait` gets each `Wait`. */
export async function answerOf<Answer>(
  ask: () => Answer | Wait | Promise<Answer | Wait>,
  onWait: (wait: Wait) => void = () => undefined,
): Promise<Answer> {
  for (let next: () => unknown = ask; ;) {
    const result = await next();
    if (!(result instanceof Wait)) return result as Answer;
    onWait(result);
    next = (await new Promise<typeof next | undefined>((wake) => result.listen(wake))) ?? ask;
  }
}

/** Returns `otherwise` instead of waiting. */
export function withoutWait<Answer>(result: Answer | Wait, otherwise: Answer): Answer {
  if (!(result instanceof Wait)) return result;
  result.cancel();
  return otherwise;
}
