/**
 * Decides which runs share a log entry, because the entry is the main cost of a small command. The client does not take part: it cannot know
 * which keys a command will write. So each call keeps its own request, number and result, and the calls stay in order.
 */

import { isNextInSession } from "../../../raft/codec/sessions.ts";
import { atLimit, type Bounds } from "../../../raft/util/bounds.ts";
import { isJobOperation } from "../../jobs/protocol/job-operations.ts";
import type { Effects } from "../protocol/module-calls.ts";

interface Candidate {
  readonly call: { readonly from: { readonly bytes: Uint8Array }; readonly isAlone: boolean };
  readonly effects: Effects;
  /** Approximate size of the effects in bytes. */
  readonly size: number;
}

/**
 * Divides runs into the lists that share an entry. An entry ends before a run that uses a key which the entry writes. So each write of a key
 * has its own log index, and each run has read the state before its entry.
 */
export function inEntries<Each extends Candidate>(runs: readonly Each[], bounds: Bounds): Each[][] {
  const entries: Each[][] = [];
  const written = new Set<string>();
  let open: Each[] = [];
  let bytes = 0;
  for (const run of runs) {
    const { reads, operations } = run.effects;
    const last = open.at(-1);
    const { size } = run;
    const joins =
      last !== undefined &&
      isNextInSession(last.call.from.bytes, run.call.from.bytes) &&
      mayShare(last) &&
      mayShare(run) &&
      !reads.some(({ key }) => written.has(key)) &&
      !operations.some((each) => !isJobOperation(each) && written.has(each.key)) &&
      !atLimit("batchedCalls", open.length >= bounds.batchedCalls) &&
      !atLimit("writeBatchBytes", bytes + size > bounds.writeBatchBytes);
    if (!joins) {
      entries.push((open = []));
      written.clear();
      bytes = 0;
    }
    open.push(run);
    bytes += size;
    for (const each of operations) if (!isJobOperation(each)) written.add(each.key);
  }
  return entries;
}

/** A run that publishes gets its own entry. Its message is copied to many queues, so its size does not bound its work. */
function mayShare({ call, effects }: Candidate): boolean {
  return !call.isAlone && !effects.operations.some(({ type }) => type === "publish");
}
