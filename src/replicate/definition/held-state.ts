/**
 * Holds the state of a definition, and saves, restores and compares it in slices, so that commands, reads and heartbeats go on. Some steps
 * cannot be sliced, such as listing the keys of a huge object. `graceMs` makes the members allow for those.
 */

import { getHeapStatistics } from "node:v8";
import { sortedByKey } from "../../raft/codec/text.ts";
import { RaftError, rejection } from "../../raft/errors.ts";
import type { Clock } from "../../raft/interfaces/clock.ts";
import type { MachineHost } from "../../raft/interfaces/hooks/supervised.ts";
import type { StateRecord } from "../../raft/interfaces/verification.ts";
import { sizeOf } from "../../raft/util/format.ts";
import { applyPatch, type Patch } from "../draft/patch.ts";
import { Hasher } from "./hasher.ts";
import { heapLimit } from "../../raft/codec/sizes.ts";
import { lineOf, linesOf, Reader, Writer } from "./snapshot-lines.ts";
import { STEP, Walk, type Visitor } from "./walk.ts";

/** Time in milliseconds after which the event loop gets a turn. */
export const SLICE_MS = 8;

/** Time in milliseconds for which V8 may block: per key of the largest object, and per object. It allows for growth and a busy host. */
const GRACE_MS = { perKey: 0.004, perObject: 0.0005, unit: 50, max: 10_000 };

/** Minimum time in milliseconds between two looks at the heap. */
const HEAP_INTERVAL_MS = 100;

/** A state of at most this many values causes no warning about the heap. A string counts once more for each 64 characters. */
const SMALL_VALUES = 5000;

/** More records than this stay in the order of the state, because sorting them would block. */
const MAX_SORTED = 30_000;

/** `measure` rests for a millisecond per `bytesPerMs` of the state, which keeps it far below a hundredth of the time. */
const MEASURE_REST = { minMs: 1000, bytesPerMs: 100 };

export class HeldState {
  value: object;
  /** Without a host, walks run in one piece, and nothing is logged. */
  host: MachineHost | undefined;
  /** Time in milliseconds for which this state may block the event loop, by its size at the last walk. */
  graceMs = 0;
  /** Size of the state as a snapshot, when it was last saved, restored or measured. */
  bytes: number | undefined;
  #sizedAt = -Infinity;
  /** Whether the state may have changed since `bytes` was measured. */
  #hasChanged = true;
  readonly #walks = new Set<Walk>();
  /** An upper bound for the number of values: those at the last walk, and the bytes of the patches since. */
  #values = 0;
  #heapSeenAt = -Infinity;
  /** The share of the heap that causes the next warning. A restore needs room for a second state. */
  #warnAt = 0.5;

  constructor(value: object) {
    this.value = value;
  }

  /** Applies a patch of this size. `root` is the state, or an object that holds it. Returns whether the patch fits. */
  patch(root: object, patch: Patch, bytes: number): boolean {
    const fits = applyPatch(root, patch, this.#walks.size === 0 ? undefined : this.#keep);
    this.#values += bytes;
    this.#hasChanged = true;
    this.#watchHeap();
    return fits;
  }

  /** Yields `first` as a line, and then `root` as it is when that line is requested. */
  async *snapshot(
    first: readonly unknown[],
    root: object,
    writer: Visitor & Pick<Writer, "takeLine"> = new Writer(),
  ): AsyncGenerator<Uint8Array> {
    let bytes = 0;
    for await (const _ of this.#steps(root, writer)) {
      const line = bytes === 0 ? lineOf(first) : writer.takeLine();
      bytes += line.length;
      yield line;
    }
    this.#onSized(bytes);
  }

  /** Begins to update `bytes` if that is due. */
  measure(now: number): void {
    const restMs = Math.max(MEASURE_REST.minMs, (this.bytes ?? 0) / MEASURE_REST.bytesPerMs);
    if (!this.#hasChanged || this.#walks.size > 0 || now < this.#sizedAt + restMs) return;
    this.#hasChanged = false;
    const walk = async (): Promise<void> => {
      for await (const _ of this.snapshot([], this.value));
    };
    // It fails if the node stops.
    walk().catch(() => undefined);
  }

  /** Reads a snapshot, unless `check` throws for its first line. Returns its root. Rejects with `RAFT_CORRUPT`. */
  async read(
    chunks: AsyncIterable<Uint8Array>,
    check: (first: string) => void,
    reader: Reader = new Reader(),
  ): Promise<object> {
    const clock = this.host?.clock;
    let [isFirst, since, bytes] = [true, clock?.now() ?? 0, 0];
    for await (const line of linesOf(chunks)) {
      bytes += Buffer.byteLength(line) + 1;
      if (isFirst) check(line);
      else reader.read(JSON.parse(line) as unknown[]);
      isFirst = false;
      if (clock === undefined || clock.now() - since < SLICE_MS) continue;
      this.graceMs = Math.max(this.graceMs, graceOf(reader));
      await nextTurn(clock);
      since = clock.now();
    }
    if (reader.root === undefined)
      throw new RaftError("RAFT_CORRUPT", "the snapshot ends too early");
    this.#onMeasured(reader);
    this.#onSized(bytes);
    return reader.root;
  }

  /** Yields `more`, and then a hash for each row of the state, as it is when the first page is requested. */
  async *records(more: readonly StateRecord[]): AsyncGenerator<readonly StateRecord[]> {
    const hasher = new Hasher();
    const { records } = hasher;
    let [isFirst, isLarge] = [true, false];
    for await (const _ of this.#steps(this.value, hasher)) {
      isLarge ||= records.length > MAX_SORTED;
      // An empty page lets the consumer rest, or give up.
      yield isFirst ? more : isLarge ? records.splice(0, 2 * STEP) : [];
      isFirst = false;
    }
    yield isLarge ? records : sortedByKey(records);
  }

  /** Yields when the walk has begun, and after each step. */
  async *#steps(root: object, visitor: Visitor): AsyncGenerator<void> {
    const walk = new Walk(root, visitor);
    const { clock, load } = this.host ?? {};
    this.#walks.add(walk);
    try {
      let since = clock?.now() ?? 0;
      yield;
      for (let hasMore = true; hasMore;) {
        if (load?.isStopped === true) throw rejection("RAFT_STOPPED", "this node has stopped");
        hasMore = walk.step();
        this.graceMs = Math.max(this.graceMs, graceOf(walk));
        yield;
        if (clock === undefined || clock.now() - since < SLICE_MS) continue;
        await nextTurn(clock);
        since = clock.now();
      }
      this.#onMeasured(walk);
    } finally {
      this.#walks.delete(walk);
    }
  }

  readonly #keep = (item: object): void => {
    for (const walk of this.#walks) walk.keep(item);
  };

  #onSized(bytes: number): void {
    this.bytes = bytes;
    this.#sizedAt = this.host?.clock.now() ?? 0;
  }

  #onMeasured(size: Walk | Reader): void {
    this.graceMs = graceOf(size);
    this.#values = size.values;
    this.#watchHeap();
  }

  /** Warns if the heap fills up. */
  #watchHeap(): void {
    const { host } = this;
    if (host === undefined || this.#values <= SMALL_VALUES) return;
    if (host.clock.now() < this.#heapSeenAt + HEAP_INTERVAL_MS) return;
    this.#heapSeenAt = host.clock.now();
    const [used, limit] = [getHeapStatistics().used_heap_size, heapLimit()];
    if (used < this.#warnAt * limit) return;
    this.#warnAt = used / limit + 0.15;
    host.logger.warn(
      `the heap has ${sizeOf(used)} of about ${sizeOf(limit)} in use, and a snapshot needs room, too: restart the members one by one with a larger --max-old-space-size, or delete data`,
    );
  }
}

function graceOf({ widest, objects }: Walk | Reader): number {
  const { perKey, perObject, unit, max } = GRACE_MS;
  return Math.min(max, unit * Math.floor((widest * perKey + objects * perObject) / unit));
}

export function nextTurn(clock: Clock): Promise<void> {
  return new Promise((resolve) => clock.defer(resolve));
}
