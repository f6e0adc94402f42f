/**
 * The files of a log in memory, with faults (see `sim/simulator/disk/files.ts`): calls can fail or never return, and a crash can
 * interrupt them. The faults depend only on a seed, and no call waits for a timer.
 */

import { RaftError } from "../../src/raft/errors.ts";
import type { LogFile, LogFolder } from "../../src/raft/storage/log/folder.ts";
import { contentOf, Files } from "../../sim/simulator/disk/files.ts";
import type { Content, Crash, Effect } from "../../sim/simulator/disk/files.ts";

export type { Crash } from "../../sim/simulator/disk/files.ts";

/** A call of a method of the folder or of one of its files. */
export interface Call {
  /** Number of the call, from 1. Crashes do not reset it. */
  readonly nth: number;
  readonly type: "list" | "create" | "open-file" | "rename" | "remove" | "sync" | "write" | "read";
  /** Name of the file at the time of the call. */
  readonly name: string;
}

/** The result of a call. A `held` call waits for `release`. A crash interrupts this call and all others in progress. */
export type Fate =
  | { readonly type: "done" }
  | { readonly type: "held" }
  | { readonly type: "fails"; readonly code: "EIO" | "ENOSPC"; readonly isApplied?: boolean }
  | { readonly type: "crash"; readonly how: Crash };

/** Maximum number of steps of the promise queue that a call takes. */
const MAX_STEPS = 6;
const DONE: Fate = { type: "done" };

/** A call that has started. Its effect, if it has one, can be interrupted. */
interface StartedCall<Value> {
  readonly effect: Effect | undefined;
  readonly result: () => Value;
}

export class FaultyDisk {
  /** Decides the result of a call. Called when the call starts. */
  decide: (call: Call) => Fate = () => DONE;
  /** Violations of the rules for callers of `LogFolder`. */
  readonly violations: string[] = [];
  readonly #random: () => number;
  readonly #sectorBytes: number;
  readonly #files: Files;
  #calls = 0;
  /** Number of crashes. Folders from before the last crash no longer work. */
  #life = 0;
  #owner: LogFolder | undefined;
  #held: (() => void)[] = [];
  #openFiles = 0;

  constructor(random: () => number, sectorBytes = 512, names?: ReadonlyMap<string, Content>) {
    this.#random = random;
    this.#sectorBytes = sectorBytes;
    const options = { sectorBytes, ...(names === undefined ? {} : { names }) };
    this.#files = new Files(random, (message) => this.violations.push(message), options);
  }

  /** Returns a disk without faults that has the files which a restarted process would find. */
  copy(): FaultyDisk {
    const contents = [...this.#files.shown].map(
      ([name, { cache }]) => [name, contentOf(cache)] as const,
    );
    return new FaultyDisk(this.#random, this.#sectorBytes, new Map(contents));
  }

  get calls(): number {
    return this.#calls;
  }

  get isOpen(): boolean {
    return this.#owner !== undefined;
  }

  /** Number of open files. */
  get openFiles(): number {
    return this.#openFiles;
  }

  /** The size of each file in bytes, by name. */
  get files(): ReadonlyMap<string, number> {
    return new Map([...this.#files.shown].map(([name, { cache }]) => [name, cache.length]));
  }

  get totalBytes(): number {
    return [...this.files.values()].reduce((sum, bytes) => sum + bytes, 0);
  }

  /** Returns the bytes of a file. A test may change them. */
  bytesOf(name: string): Buffer {
    return this.#files.contentOf(name).cache;
  }

  /** Flips a bit of a file, in the cache and on the disk. */
  flip(name: string, bit: number): void {
    const { disk, cache } = this.#files.contentOf(name);
    const at = Math.floor(bit / 8);
    for (const bytes of [disk, cache]) bytes[at] = (bytes[at] ?? 0) ^ (1 << (bit % 8));
  }

  /** Removes a file, also from the disk. */
  remove(name: string): void {
    this.#files.remove(name).finish();
    this.#files.sync().finish();
  }

  /** Continues all `held` calls. */
  release(): void {
    for (const release of this.#held.splice(0)) release();
  }

  /** Simulates a crash. It interrupts all calls in progress, and the folder that was open only rejects from now on. */
  crash(how: Crash): void {
    this.#files.crash(how);
    this.#life += 1;
    this.#owner = undefined;
    this.#openFiles = 0;
    this.release();
  }

  /** Returns a new folder object for this disk. It must be opened, and stops working at the next crash. */
  folder(): LogFolder {
    const life = this.#life;
    const files = this.#files;
    const call = <Value>(
      type: Call["type"],
      name: string,
      begin: () => StartedCall<Value>,
    ): Promise<Value> =>
      this.#call(life, { nth: 0, type, name }, () => {
        if (this.#owner !== folder) this.violations.push(`${type} of a folder that is not open`);
        return begin();
      });
    const folder: LogFolder = {
      open: async () => {
        this.#assertAlive(life);
        if (this.#owner !== undefined)
          throw new RaftError("RAFT_DATA_IN_USE", "the folder is in use");
        this.#owner = folder;
      },
      list: () => call("list", "", () => readOnly(() => [...files.shown.keys()])),
      create: (name, size) => call("create", name, () => changing(files.create(name, size))),
      openFile: (name) => call("open-file", name, () => readOnly(() => this.#open(life, name))),
      rename: (from, to) => call("rename", from, () => changing(files.rename(from, to))),
      remove: (name) => call("remove", name, () => changing(files.remove(name))),
      sync: () => call("sync", "", () => changing(files.sync())),
      close: async () => {
        if (this.#owner === folder) this.#owner = undefined;
      },
    };
    return folder;
  }

  #open(life: number, name: string): LogFile {
    const files = this.#files;
    const content = files.contentOf(name);
    let isOpen = true;
    this.#openFiles += 1;
    const call = <Value>(type: "read" | "write", begin: () => StartedCall<Value>): Promise<Value> =>
      this.#call(life, { nth: 0, type, name: files.nameOf(content) }, () => {
        if (!isOpen) throw new Error(`EBADF: ${type} of the closed file ${name}`);
        return begin();
      });
    return {
      size: content.cache.length,
      write: (bytes, position) =>
        call("write", () => changing(files.write(content, bytes, position))),
      read: (position, length) =>
        call("read", () =>
          readOnly(() => Uint8Array.from(content.cache.subarray(position, position + length))),
        ),
      close: async () => {
        if (isOpen && life === this.#life) this.#openFiles -= 1;
        isOpen = false;
      },
    };
  }

  async #call<Value>(
    life: number,
    { type, name }: Call,
    begin: () => StartedCall<Value>,
  ): Promise<Value> {
    this.#assertAlive(life);
    const { effect, result } = begin();
    this.#calls += 1;
    const fate = this.decide({ nth: this.#calls, type, name });
    if (fate.type === "held") await new Promise<void>((resolve) => this.#held.push(resolve));
    const steps = 1 + Math.floor(this.#random() * MAX_STEPS);
    for (let step = 0; step < steps; step += 1) await Promise.resolve();
    this.#assertAlive(life);
    if (fate.type === "crash") {
      this.crash(fate.how);
      throw crashed();
    }
    if (fate.type !== "fails") {
      effect?.finish();
      return result();
    }
    if (fate.isApplied === true) effect?.finish();
    else effect?.breakOff();
    throw Object.assign(new Error(`${fate.code}: injected`), { code: fate.code });
  }

  #assertAlive(life: number): void {
    if (life !== this.#life) throw crashed();
  }
}

/** Returns a call without an effect on the disk. */
function readOnly<Value>(result: () => Value): StartedCall<Value> {
  return { effect: undefined, result };
}

function changing(effect: Effect): StartedCall<void> {
  return { effect, result: () => undefined };
}

function crashed(): Error {
  return new Error("the process that opened this folder has crashed");
}
