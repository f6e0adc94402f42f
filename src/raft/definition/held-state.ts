/**
 * Holds the state of a definition, and saves, restores and compares it in slices, so that heartbeats go on.
 *
 * Plain objects cannot be captured cheaply, so commands wait while the state is walked. The output is buffered, so that they never wait for a
 * disk or a network. Some steps cannot be sliced, such as listing the keys of a huge object. `graceMs` makes the members allow for those.
 *
 * A snapshot has lines of JSON: `[FORMAT, header]`, and then lists of tokens. A line can end anywhere in the state.
 *
 * | token | meaning |
 * |---|---|
 * | `[kind, size?]` | An object begins. Its items follow, or its keys and values in turn. `[]` is short for `["Object"]`. |
 * | `[-1 - lock]` | The object ends. `lock` is a position in `LOCKS`. |
 * | `[n]` | The n-th object again. A later command can change it through either path. |
 * | others | A primitive value, as in `values.ts`. |
 */

import { isProxy } from "node:util/types";
import { getHeapStatistics } from "node:v8";
import { crc32 } from "node:zlib";
import { sortedByKey } from "../codec/text.ts";
import { RaftError, rejection, Unserializable } from "../errors.ts";
import { systemClock, type Clock } from "../interfaces/clock.ts";
import type { MachineHost } from "../interfaces/extension.ts";
import type { StateRecord } from "../interfaces/verification.ts";
import { isObject, putField, sizeOf } from "../util/check-options.ts";
import {
  base64Of,
  emptyOf,
  fieldOf,
  isBytes,
  isCollection,
  keysOf,
  kindOf,
  leafToJson,
  MUTATORS,
  revived,
  stepOf,
} from "./values.ts";

const FORMAT = "state 3";

/** Time in milliseconds after which the event loop gets a turn. */
const SLICE_MS = 8;

/** Number of values in a step, a line or a page. A string counts once more for each 64 characters. */
const STEP = 2048;
const PIECE_BYTES = 49_152;

/** Time in milliseconds for which V8 may block: per key of the largest object, and per object. It allows for growth and a busy host. */
const GRACE_MS = { perKey: 0.004, perObject: 0.0005, unit: 50, max: 10_000 };

/** Minimum time in milliseconds between two looks at the heap. */
const HEAP_INTERVAL_MS = 100;

/** The largest default size of the young generation in Node 26. */
const YOUNG_HEAP_BYTES = 96 * 2 ** 20;

/** Maximum number of values in a small state. A string counts once more for each 64 characters. */
const SMALL_VALUES = 5000;

/**
 * The state is checked again after commands. The pause is at least `pauseMs`, and `rest` times as long as the last walk. A large state
 * without an unserializable value rests `largeRest` times as long.
 */
const RECHECK = { rest: 10, largeRest: 100, pauseMs: 500 };

/** A snapshot is expected to take this many times as long as a check, which writes nothing. The state can also grow until the next check. */
const HOLD_PER_CHECK = 2;
const CHECKER: Visitor = { leaf() {}, open() {}, again() {}, close() {} };

/** More records than this stay in the order of the state, because sorting them would block. */
const MAX_SORTED = 30_000;

/** Runs the steps, and lets the event loop turn if they take long. Returns a promise only then. */
export function inSlices<T>(steps: Generator<void, T>, clock: Clock | undefined): T | Promise<T> {
  const slice = (): IteratorResult<void, T> => {
    const end = (clock?.now() ?? 0) + SLICE_MS;
    let step = steps.next();
    while (step.done !== true && (clock?.now() ?? 0) < end) step = steps.next();
    return step;
  };
  const rest = async (): Promise<T> => {
    for (;;) {
      await nextTurn(clock);
      const step = slice();
      if (step.done === true) return step.value;
    }
  };
  const first = slice();
  return first.done === true ? first.value : rest();
}

export class HeldState {
  value: object;
  /** Without a host, walks run in one piece, and nothing is logged. */
  host: MachineHost | undefined;
  /** Names a value that a snapshot would change, while the state has one. `snapshot` then throws `Unserializable`. */
  unserializable: string | undefined;
  /** Time in milliseconds for which the next snapshot is expected to hold commands. */
  expectedHoldMs = 0;
  /** The walks for which commands wait. */
  readonly #holds = new Set<Promise<void>>();
  /** The number of values and of applied commands at the last walk, and the time before which `onTurn` starts no further check. */
  #walked = { values: 0, applied: 0, restsUntil: 0 };
  #graceMs = 0;
  #applied = 0;
  #isChecking = false;
  /** The next check begins at this number of commands, or at this size of the heap in bytes. */
  readonly #checkAt = { applied: 0, heap: 0 };
  #heapSeenAt = -Infinity;
  /** The share of the heap that causes the next warning. A restore needs room for a second state. */
  #warnAt = 0.5;

  constructor(value: object) {
    this.value = value;
  }

  /** A promise while the state must not change. It never rejects. When it resolves, read this property again. */
  get busy(): Promise<void> | undefined {
    return this.#holds.size === 0 ? undefined : this.#holds.values().next().value;
  }

  /** Looks for unserializable values long before the first snapshot, at growing intervals. Commands do not wait for that. */
  onApplied(commands: number): void {
    this.#applied += commands;
    const used = this.#watchHeap();
    // The heap shows growth that few commands cause. A run with another clock ignores it, because it could not be replayed.
    const heap = this.host?.clock === systemClock ? used : 0;
    const due = this.#checkAt;
    if (this.#isChecking || (this.#applied < due.applied && heap <= due.heap)) return;
    due.heap = Math.max(due.heap, 1.5 * heap);
    this.#check();
  }

  /** Notices soon if a command has added an unserializable value, or has removed one. */
  onTurn(now: number): void {
    const { applied, restsUntil } = this.#walked;
    if (applied !== this.#applied && now >= restsUntil && !this.#isChecking) this.#check();
  }

  #check(): void {
    const done = this.#run(new Walk(this.value, CHECKER));
    this.#isChecking = done !== undefined;
    // It fails only if the node stops.
    void done?.catch(() => undefined).then(() => (this.#isChecking = false));
  }

  /** Captures the state when the first chunk is requested. `header` is a JSON value. Throws `Unserializable` before the end if a value cannot be stored. */
  async *snapshot(header: unknown): AsyncGenerator<Uint8Array> {
    const writer = new Writer([FORMAT, header]);
    const walk = new Walk(this.value, writer);
    const done = this.#hold(walk);
    try {
      while (!walk.isOver || writer.lines.length > 0) {
        if (writer.lines.length === 0) await nextTurn(this.host?.clock);
        if (walk.isOver && walk.unserializable !== undefined) break;
        yield* writer.lines.splice(0);
      }
      await done;
      if (walk.unserializable !== undefined) throw new Unserializable(walk.unserializable);
    } finally {
      walk.isOver = true;
    }
  }

  /** Replaces the state, unless `check` throws. Rejects with `RAFT_FORMAT_VERSION` or `RAFT_CORRUPT`. */
  async restore<Header>(
    chunks: AsyncIterable<Uint8Array>,
    check: (header: Header) => void,
  ): Promise<Header> {
    const clock = this.host?.clock;
    const reader = new Reader();
    let first: unknown[] | undefined;
    const startedAt = clock?.now() ?? 0;
    let since = startedAt;
    for await (const line of linesOf(chunks)) {
      if (first !== undefined) reader.read(JSON.parse(line) as unknown[]);
      else if (!line.startsWith(`["${FORMAT}",`)) break;
      else check((first = JSON.parse(line) as unknown[])[1] as Header);
      if (clock === undefined || clock.now() - since < SLICE_MS) continue;
      this.#report(Math.max(this.#graceMs, graceOf(reader)));
      await nextTurn(clock);
      since = clock.now();
    }
    if (first === undefined)
      throw new RaftError(
        "RAFT_FORMAT_VERSION",
        "the snapshot has another format: start the version of quorate that wrote it",
      );
    if (reader.root === undefined)
      throw new RaftError("RAFT_CORRUPT", "the snapshot ends too early");
    this.value = reader.root;
    this.unserializable = undefined;
    this.#rest(reader.values, this.#applied, startedAt);
    this.#report(graceOf(reader));
    this.#checkAt.applied = this.#applied + reader.objects;
    this.#checkAt.heap = 1.5 * this.#watchHeap();
    return first[1] as Header;
  }

  /** Yields `more`, and then a hash for each row. The first page comes after the walk, when commands may run again. */
  async *records(more: readonly StateRecord[]): AsyncGenerator<readonly StateRecord[]> {
    const hasher = new Hasher();
    await this.#hold(new Walk(this.value, hasher, true));
    yield more;
    const { paths, hashes } = hasher;
    const size = paths.length > MAX_SORTED ? STEP : MAX_SORTED;
    for (let from = 0; from < paths.length; from += size) {
      const page = paths
        .slice(from, from + size)
        .map((path, at): StateRecord => [path, `${hashes[from + at]}`]);
      yield size === STEP ? page : sortedByKey(page);
    }
  }

  #hold(walk: Walk): Promise<void> | undefined {
    const done = this.#run(walk);
    if (done === undefined) return undefined;
    const release = (): void => {
      this.#holds.delete(hold);
      this.#report();
    };
    const hold: Promise<void> = done.then(release, release);
    this.#holds.add(hold);
    this.#report();
    return done;
  }

  #run(walk: Walk): Promise<undefined> | undefined {
    return inSlices(this.#stepsOf(walk), this.host?.clock);
  }

  *#stepsOf(walk: Walk): Generator<void, undefined> {
    const [applied, startedAt] = [this.#applied, this.host?.clock.now() ?? 0];
    try {
      while (walk.step()) {
        this.#report(Math.max(this.#graceMs, graceOf(walk)));
        yield;
        if (walk.isOver || this.host?.load?.isStopped === true)
          throw rejection("RAFT_STOPPED", "this node has stopped");
      }
    } finally {
      walk.isOver = true;
    }
    this.#report(graceOf(walk));
    if (this.host?.load !== undefined) this.host.load.values = walk.values;
    this.#checkAt.applied = 2 * this.#applied + (walk.values >> 5);
    // Commands keep running during a check, so it can miss their changes. The walk of a snapshot holds commands, and misses nothing.
    this.unserializable = walk.unserializable;
    this.#rest(walk.values, applied, startedAt);
    if (walk.visitor === CHECKER) this.expectedHoldMs *= HOLD_PER_CHECK;
  }

  #rest(values: number, applied: number, startedAt: number): void {
    const now = this.host?.clock.now() ?? 0;
    this.expectedHoldMs = now - startedAt;
    const isUrgent = this.unserializable !== undefined || values <= SMALL_VALUES;
    const restMs = (isUrgent ? RECHECK.rest : RECHECK.largeRest) * (now - startedAt);
    this.#walked = { values, applied, restsUntil: now + Math.max(RECHECK.pauseMs, restMs) };
  }

  #report(graceMs = this.#graceMs): void {
    this.#graceMs = graceMs;
    const load = this.host?.load;
    if (load === undefined) return;
    load.graceMs = graceMs;
    load.isHolding = this.#holds.size > 0;
  }

  /** Warns if the heap fills up. Returns its size in bytes, or 0 if the state is small or the last look was recent. */
  #watchHeap(): number {
    const { host } = this;
    if (host === undefined || host.clock.now() < this.#heapSeenAt + HEAP_INTERVAL_MS) return 0;
    this.#heapSeenAt = host.clock.now();
    if (this.#walked.values <= SMALL_VALUES) return 0;
    const { used_heap_size: used, heap_size_limit: total } = getHeapStatistics();
    // The heap limit includes the young generation, which a long-lived state cannot use.
    const limit = Math.max(total - YOUNG_HEAP_BYTES, total / 4);
    if (used < this.#warnAt * limit) return used;
    this.#warnAt = used / limit + 0.15;
    host.logger.warn(
      `the heap has ${sizeOf(used)} of about ${sizeOf(limit)} in use, and a snapshot needs room, too: restart the members one by one with a larger --max-old-space-size, or delete data`,
    );
    return used;
  }
}

/** Gets the values of a state, depth first. Objects are numbered in the order in which they open. */
interface Visitor {
  leaf(json: unknown, parent: Cursor): void;
  open(cursor: Cursor, parent: Cursor | undefined): void;
  again(id: number, parent: Cursor): void;
  close(cursor: Cursor, parent: Cursor | undefined): void;
  /** Whether to open the current object of `parent`, even if it has occurred before. */
  reopens?(parent: Cursor): boolean;
  endStep?(): void;
}

/** A position in an object. The items of a `Map` are its keys and values in turn, and those of bytes are pieces of base64. */
class Cursor {
  readonly item: object;
  readonly id: number;
  readonly kind: string;
  keys: string[] | undefined;
  at = -1;
  value: unknown;
  /** The name of `value` in a path. */
  key: string | number = 0;
  /** For `Hasher`. If each part of this object gets its own record, `outline` hashes the rest, and `budget` is each part's share of the records. */
  hash = 0;
  outline = 0;
  path = "";
  budget = 0;
  #iterator: Iterator<[unknown, unknown], undefined> | undefined;
  #entry: [unknown, unknown] | undefined;

  constructor(item: object, id: number, onUnserializable: (problem: string) => void) {
    this.item = item;
    this.id = id;
    this.kind = kindOf(item);
    this.keys = keysOf(item, this.kind, onUnserializable);
  }

  get size(): number {
    return (
      this.keys?.length ?? (this.item as Set<unknown>).size ?? (this.item as unknown[]).length ?? 0
    );
  }

  get isAtMapKey(): boolean {
    return this.kind === "Map" && this.at % 2 === 0;
  }

  /** Moves to the next value, and returns whether there is one. */
  next(onUnserializable: (problem: string) => void): boolean {
    const { item, kind, keys } = this;
    const at = (this.at += 1);
    if (keys !== undefined) {
      if (at < keys.length)
        this.value = fieldOf(item, (this.key = keys[at] as string), onUnserializable);
      return at < keys.length;
    }
    if (kind === "Array") {
      this.value = (item as unknown[])[(this.key = at)];
      return at < (item as unknown[]).length;
    }
    if (kind === "Date") return false;
    if (isBytes(kind)) {
      this.value = base64Of(
        (item as Uint8Array).subarray(at * PIECE_BYTES, (at + 1) * PIECE_BYTES),
      );
      return this.value !== "";
    }
    const isNew = kind === "Set" || this.isAtMapKey;
    if (isNew) this.#entry = (this.#iterator ??= (item as Set<unknown>).entries()).next().value;
    const key = this.#entry?.[0];
    this.key =
      typeof key === "string" || typeof key === "number" ? key : kind === "Set" ? at : at >> 1;
    this.value = isNew ? key : this.#entry?.[1];
    return this.#entry !== undefined;
  }
}

/** Visits a state in steps. It has a stack of its own, so any depth and any cycle is fine. */
class Walk {
  unserializable: string | undefined;
  isOver = false;
  values = 0;
  objects = 0;
  /** Number of keys of the largest object. */
  widest = 0;
  readonly visitor: Visitor;
  readonly #stack: Cursor[] = [];
  /**
   * The number of each visited object, spread over several maps, the newest map first. A single `Map` would rehash all its entries in one step
   * when it grows, which takes over 100 ms for a million. Each map costs one lookup per object, so the later maps are larger.
   */
  readonly #ids = [new Map<object, number>()];

  constructor(root: object, visitor: Visitor, isSorted = false) {
    this.visitor = visitor;
    const cursor = this.#open(root);
    // The hashes of objects in a cycle depend on where the walk enters the cycle. So all members visit the root's fields in the same order.
    if (isSorted && cursor.size <= STEP) cursor.keys?.sort();
    visitor.open(cursor, undefined);
  }

  /** Visits some values, and returns whether more are left. */
  step(): boolean {
    const [stack, visitor] = [this.#stack, this.visitor];
    for (const end = this.values + STEP; this.values < end && stack.length > 0; this.values += 1) {
      const top = stack.at(-1) as Cursor;
      if (!top.next(this.#onUnserializable)) visitor.close(stack.pop() as Cursor, stack.at(-1));
      else if (isObject(top.value)) {
        const id = visitor.reopens?.(top) === true ? undefined : this.#idOf(top.value);
        if (id === undefined) visitor.open(this.#open(top.value), top);
        else visitor.again(id, top);
      } else {
        if (typeof top.value === "string") this.values += top.value.length >> 6;
        visitor.leaf(leafToJson(top.value, this.#onUnserializable), top);
      }
    }
    visitor.endStep?.();
    return stack.length > 0;
  }

  #idOf(item: object): number | undefined {
    let id: number | undefined;
    for (const ids of this.#ids) id ??= ids.get(item);
    return id;
  }

  #open(item: object): Cursor {
    const id = this.objects++;
    const maxIds = (2 ** 19) << Math.min(3, (this.#ids.length - 1) >> 1);
    if (this.#ids[0]?.set(item, id).size === maxIds) this.#ids.unshift(new Map());
    let cursor: Cursor;
    if (isProxy(item)) this.#onUnserializable("is a Proxy, which cannot be stored");
    try {
      cursor = new Cursor(item, id, this.#onUnserializable);
    } catch {
      // A draft of immer is revoked, for example. An exception would stop every member.
      this.#onUnserializable("cannot be read");
      cursor = new Cursor({}, id, this.#onUnserializable);
    }
    this.widest = Math.max(this.widest, cursor.keys?.length ?? 0);
    this.#stack.push(cursor);
    return cursor;
  }

  readonly #onUnserializable = (problem: string): void => {
    this.unserializable ??= `state${this.#stack
      .slice(0, 20)
      .map(({ key }) => stepOf(key))
      .join("")} ${problem}`;
  };
}

/** The ways to lock a restored object. A command that fails on a frozen part must fail on every member. */
const LOCKS: readonly ((item: object) => unknown)[] = [
  () => undefined,
  Object.preventExtensions,
  Object.seal,
  Object.freeze,
  (item) => {
    for (const name of MUTATORS) Object.defineProperty(item, name, { value: refuseChange });
    return Object.freeze(item);
  },
];

function lockOf({ item, kind }: Cursor): number {
  if (Object.isExtensible(item)) return 0;
  if (isCollection(kind) && Object.hasOwn(item, "clear")) return 4;
  if (isBytes(kind) || !Object.isSealed(item)) return 1;
  return Object.isFrozen(item) ? 3 : 2;
}

function refuseChange(): never {
  throw new TypeError("this Map or Set is frozen");
}

class Writer implements Visitor {
  readonly lines: Uint8Array[] = [];
  #tokens: unknown[];

  constructor(firstLine: unknown[]) {
    this.#tokens = firstLine;
    this.endStep();
  }

  leaf(token: unknown, parent: Cursor | undefined): void {
    if (parent?.keys !== undefined) this.#tokens.push(parent.key);
    this.#tokens.push(token);
  }

  open({ item, kind, keys }: Cursor, parent: Cursor | undefined): void {
    if (kind === "Date") this.leaf([kind, `${Number(item)}`], parent);
    else if (isBytes(kind) || (kind === "Array" && keys))
      this.leaf([kind, (item as unknown[]).length], parent);
    else this.leaf(keys && kind !== "bare" ? [] : [kind], parent);
  }

  again(id: number, parent: Cursor): void {
    this.leaf([id], parent);
  }

  close(cursor: Cursor): void {
    this.#tokens.push([-1 - lockOf(cursor)]);
  }

  endStep(): void {
    this.lines.push(Buffer.from(`${JSON.stringify(this.#tokens)}\n`));
    this.#tokens = [];
  }
}

class Reader {
  /** Set when the state is complete. */
  root: object | undefined;
  widest = 0;
  values = 0;
  readonly #objects: object[] = [];
  readonly #stack: { item: object; kind: string; at: number; key: unknown }[] = [];

  get objects(): number {
    return this.#objects.length;
  }

  read(tokens: readonly unknown[]): void {
    for (const token of tokens) {
      if (!Array.isArray(token)) this.#add(revived(token, "trusted", 0));
      else if (typeof token[0] !== "number") this.#open(token[0] as string | undefined, token[1]);
      else if (token[0] >= 0) this.#add(this.#objects[token[0]]);
      else {
        const item = this.#stack.pop()?.item as object;
        LOCKS[-1 - token[0]]?.(item);
        if (this.#stack.length === 0) this.root = item;
      }
    }
  }

  #open(kind = "Object", size?: unknown): void {
    const item = emptyOf(kind, Number(size ?? 0));
    const isSparse = kind === "Array" && size !== undefined;
    this.#add(item);
    this.#objects.push(item);
    this.#stack.push({ item, kind: isSparse ? "Object" : kind, at: 0, key: undefined });
  }

  #add(value: unknown): void {
    const top = this.#stack.at(-1);
    if (top === undefined) return;
    const { item, kind } = top;
    const at = top.at++;
    this.values += typeof value === "string" ? 1 + (value.length >> 6) : 1;
    if (kind === "Array") (item as unknown[]).push(value);
    else if (kind === "Set") (item as Set<unknown>).add(value);
    else if (isBytes(kind))
      (item as Uint8Array).set(Buffer.from(value as string, "base64"), at * PIECE_BYTES);
    else if (at % 2 === 0) top.key = value;
    else if (kind === "Map") (item as Map<unknown, unknown>).set(top.key, value);
    else {
      putField(item, top.key as string, value, at >> 1);
      this.widest = Math.max(this.widest, top.at / 2);
    }
  }
}

/**
 * Splits the state into rows, and hashes each row. Each part of the root is a row. A part is split further while its share of a budget is above
 * 1; each object divides its budget among its parts.
 *
 * The hash ignores the order of fields. It also ignores whether two equal objects are the same object, because that can differ between members: a
 * constant in the code that commands have stored twice is one object only until a restart.
 */
class Hasher implements Visitor {
  readonly paths: string[] = [];
  readonly hashes: number[] = [];
  readonly #byId: number[] = [];

  reopens(parent: Cursor): boolean {
    return parent.budget > 1 && !parent.isAtMapKey;
  }

  leaf(json: unknown, parent: Cursor): void {
    if (typeof json === "string") this.#add(hashOf(json), parent);
    else if (typeof json === "number" && (json | 0) === json) this.#add(mix(-1, json), parent);
    else this.#add(~hashOf(isObject(json) ? JSON.stringify(json) : String(json)), parent);
  }

  open(cursor: Cursor, parent: Cursor | undefined): void {
    const { item, kind } = cursor;
    this.#byId.push(0);
    cursor.hash = hashOf(kind === "Date" ? `${Number(item)}` : kind);
    if (kind === "Array" && cursor.keys) cursor.hash ^= (item as unknown[]).length;
    if (parent !== undefined && !this.reopens(parent)) return;
    cursor.outline = cursor.hash;
    cursor.path = parent === undefined ? ROOT : pathIn(parent);
    if (!isBytes(kind)) cursor.budget = (parent?.budget ?? 256) / Math.max(4, cursor.size);
  }

  again(id: number, parent: Cursor): void {
    this.#add(this.#byId[id] as number, parent);
  }

  close({ id, hash, outline, budget }: Cursor, parent: Cursor | undefined): void {
    this.#byId[id] = hash;
    const recorded = budget > 0 ? outline : hash;
    if (parent === undefined) this.#record(ROOT, recorded);
    else this.#add(hash, parent, recorded);
  }

  #add(hash: number, parent: Cursor, recorded = hash): void {
    if (parent.keys === undefined) parent.hash = mix(parent.hash, hash);
    else parent.hash = (parent.hash + mix(hashOf(parent.key as string), hash)) | 0;
    if (parent.budget === 0) return;
    if (parent.isAtMapKey || parent.kind === "Set") parent.outline = mix(parent.outline, hash);
    if (!parent.isAtMapKey) this.#record(pathIn(parent), recorded);
  }

  #record(path: string, hash: number): void {
    this.paths.push(path);
    this.hashes.push(hash);
  }
}

const ROOT = "state/";

function pathIn({ path, key }: Cursor): string {
  return path === ROOT ? `${path}${key}` : path + stepOf(key);
}

function hashOf(text: string): number {
  if (text.length > 100) return crc32(text) | 0;
  let hash = text.length;
  for (let at = 0; at < text.length; at += 1) hash = mix(hash, text.charCodeAt(at));
  return hash;
}

export function mix(hash: number, value: number): number {
  const product = Math.imul(Math.imul(hash + 1, 0x9e3779b1) ^ value, 0x85ebca6b);
  return product ^ (product >>> 15);
}

function graceOf({ widest, objects }: Walk | Reader): number {
  const { perKey, perObject, unit, max } = GRACE_MS;
  return Math.min(max, unit * Math.floor((widest * perKey + objects * perObject) / unit));
}

function nextTurn(clock: Clock | undefined): Promise<void> {
  return new Promise((resolve) => (clock === undefined ? resolve() : clock.defer(resolve)));
}

async function* linesOf(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<string> {
  const parts: Uint8Array[] = [];
  for await (const chunk of chunks) {
    let rest = Buffer.from(chunk);
    for (let end = rest.indexOf(0x0a); end >= 0; end = rest.indexOf(0x0a)) {
      yield Buffer.concat([...parts.splice(0), rest.subarray(0, end)]).toString();
      rest = rest.subarray(end + 1);
    }
    parts.push(rest);
  }
}
