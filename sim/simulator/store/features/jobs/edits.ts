/**
 * Edits are jobs with one key: each "save" has the option `replace`, and a "delete" does not. `jobs-in-key-order`: no edit is done before an edit that
 * was added earlier. The check compares the commands in the log with the writes of the handlers, and does not know the rules of queues.
 */

import type { JobHandler } from "../../../../../src/store/jobs/client/attempt.ts";
import { pause } from "../../../../../src/raft/util/scope.ts";
import type { Ghost } from "../../../safety/ghost.ts";
import { partsOf } from "../../model/decoded-commands.ts";
import { indexIn } from "../../checks/exactly-once.ts";
import type { MachineChecks } from "../../checks/machine-checks.ts";
import type { Process } from "../../clients/process.ts";
import { QUEUE, queueOf, type JobData } from "./queue.ts";

const KEY = "document";

/** This key has the data of all edits that were done, one in each line. */
const EDITED = "edited";

export function isEdit(key: string | undefined): boolean {
  return key === KEY;
}

/** Adds a few edits, until `signal` aborts. Never rejects. */
export async function edit(process: Process, signal: AbortSignal): Promise<void> {
  const { clock, rng } = process;
  const queue = queueOf(process);
  for (const replace of [true, true, false, true]) {
    const data = { isPoison: false, key: KEY, version: rng.below(2 ** 30) };
    const job = { key: KEY, replace, priority: "high", signal, timeoutMs: 2000 } as const;
    await queue.enqueue(data, job).catch(() => undefined);
    await pause(clock, rng.below(150), signal);
  }
}

export function editHandler({ clock }: Pick<Process, "clock">): JobHandler<JobData> {
  return async (job, tx) => {
    await pause(clock, 300, job.signal);
    tx.append(EDITED, `${JSON.stringify(job.data)}\n`);
  };
}

/** Must be called at rest. */
export function checkEdits(ghost: Ghost, machines: MachineChecks): void {
  const { store, lastIndex } = machines.model;
  const text = store.at(EDITED, lastIndex)?.value;
  if (typeof text !== "string") return;
  const done = text.split("\n");
  /** The edit that was done last, among those so far. */
  let last = { index: 0, position: -1 };
  for (let index = 1; index <= lastIndex; index += 1) {
    if (indexIn(machines.resultAt(index)) !== index) continue;
    for (const part of partsOf(machines.readings.at(index)?.command)) {
      if (part.type !== "enqueue" || part.queue !== QUEUE || !isEdit(part.key)) continue;
      const position = done.indexOf(part.data);
      if (position > last.position) last = { index, position };
      else if (position !== -1) {
        const problem = `the job of index ${index} is done before that of index ${last.index}, which has the same key`;
        return ghost.report("jobs-in-key-order", problem, undefined);
      }
    }
  }
}
