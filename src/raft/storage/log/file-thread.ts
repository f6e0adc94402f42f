/**
 * Runs calls of the file system in a thread of their own.
 *
 * Node's asynchronous calls share four threads with the whole process, also from a worker. Behind the password hashes of an application, a
 * write to the log would wait for seconds, and the leader would step down. Synchronous calls avoid that pool, but a slow disk would then
 * hold up the heartbeats. So another thread makes the synchronous calls.
 */

import fs from "node:fs";
import { devNull } from "node:os";
import { Worker } from "node:worker_threads";
import { PRIVATE_FILE } from "../../util/folders.ts";

/** The functions of `node:fs` that are in use, with their results. A result loses its methods on the way. */
interface Results extends Record<"close" | "fsync" | "fdatasync" | "rename" | "unlink", void> {
  open: number;
  read: number;
  write: number;
  readdir: string[];
  fstat: Pick<fs.BigIntStats, "dev" | "ino" | "size">;
  lstat: Pick<fs.Stats, "mode" | "size">;
  statfs: fs.StatsFs;
}

type Reply = { readonly value: unknown } | { readonly error: { readonly message: string } };

/** The thread's program. It is a string so that bundlers need not find a file, and because Node would read a file in the shared thread pool. */
const PROGRAM = `const fs = require("node:fs"), { parentPort, workerData } = require("node:worker_threads");
parentPort.on("message", ([name, ...values]) => {
  if (name === "read" || name === "write") values[1] = workerData;
  try {
    parentPort.postMessage({ value: fs[name + "Sync"](...values) });
  } catch (error) {
    parentPort.postMessage({ error: { ...error, message: error.message } });
  }
});`;

/** Deno and Bun do not have libuv's pool, and the threads of Deno cannot share an open file. */
const HAS_POOL = !("deno" in process.versions || "bun" in process.versions);

/** Time in milliseconds after which an unused thread ends. A thread takes about 8 MB. */
const IDLE_MS = 10_000;

/** Maximum size in bytes of one read or write. The memory is only used as far as it has been written. */
const SHARED_BYTES = 4 * 1024 * 1024;

/** Number of file descriptors that must be free to start a thread. */
const DESCRIPTORS = 8;

interface Thread {
  readonly worker: Worker | undefined;
  /** Carries the bytes of reads and writes. A message would allocate them anew each time. */
  readonly shared: Uint8Array;
  onReply?: (reply: Reply) => void;
  /** Set when the thread has ended, which closes its files. */
  end?: Reply;
}

/** The unused threads, each with the timer that ends it. */
const idle = new Map<Thread, NodeJS.Timeout>();

/** Makes one call after the other. It has a thread only while a call is unfinished or a file is open, so it need not be closed. */
export class FileThread {
  #thread: Thread | undefined;
  #last: Promise<unknown> = Promise.resolve();
  #calls = 0;
  #files = 0;

  /** Whether something has ended the thread. The numbers of its files may belong to other files then. */
  get isLost(): boolean {
    return this.#thread?.end !== undefined;
  }

  call<Name extends keyof Results>(name: Name, ...values: unknown[]): Promise<Results[Name]> {
    return this.#inTurn(async (thread) => {
      if (name === "close") this.#files -= 1;
      const result = await callIn(thread, name, values);
      if (name === "open") this.#files += 1;
      return result;
    });
  }

  /** Reads or writes the start of `bytes` at `position` of a file. Resolves with the number of bytes. */
  move(name: "read" | "write", fd: number, bytes: Uint8Array, position: number): Promise<number> {
    return this.#inTurn(async (thread) => {
      const [{ shared }, length] = [thread, Math.min(bytes.length, SHARED_BYTES)];
      if (name === "write") shared.set(bytes.subarray(0, length));
      // A worker has this memory already.
      const buffer = thread.worker === undefined ? shared : undefined;
      const count = await callIn(thread, name, [fd, buffer, 0, length, position]);
      if (name === "read") bytes.set(shared.subarray(0, count));
      return count;
    });
  }

  /** Opens a file or a folder, calls `use`, and then syncs and closes it. */
  async sync(path: string, flags: string, use?: (fd: number) => Promise<void>): Promise<void> {
    const fd = await this.call("open", path, flags, PRIVATE_FILE);
    try {
      await use?.(fd);
      await this.call("fsync", fd);
    } finally {
      await this.call("close", fd);
    }
  }

  async #inTurn<Value>(work: (thread: Thread) => Promise<Value>): Promise<Value> {
    const thread = (this.#thread ??= takeThread());
    const start = (): Promise<Value> => work(thread);
    thread.worker?.ref();
    try {
      return await (this.#last = this.#calls++ === 0 ? start() : this.#last.then(start, start));
    } finally {
      if (--this.#calls === 0) thread.worker?.unref();
      if (this.#calls + this.#files === 0) {
        this.#thread = undefined;
        const end = (): void => void (idle.delete(thread) && thread.worker?.terminate());
        // oxlint-disable-next-line no-restricted-globals -- The timer of a `Clock` would keep the process alive.
        idle.set(thread, setTimeout(end, IDLE_MS).unref());
      }
    }
  }
}

function takeThread(): Thread {
  for (const [thread, timer] of idle) {
    idle.delete(thread);
    clearTimeout(timer);
    if (thread.end === undefined) return thread;
  }
  checkDescriptors();
  const shared = new Uint8Array(new SharedArrayBuffer(SHARED_BYTES));
  // Without the flags and the variables of the process, its preloads do not run again.
  const options = { eval: true, execArgv: [], env: {}, name: "quorate log", workerData: shared };
  const worker = HAS_POOL ? new Worker(PROGRAM, options) : undefined;
  const thread: Thread = { worker, shared };
  const onEnd = (why: unknown): void => {
    thread.end ??= { error: { message: `its thread has ended: ${String(why)}` } };
    thread.onReply?.(thread.end);
  };
  worker?.on("message", (reply: Reply) => thread.onReply?.(reply));
  worker?.on("error", onEnd).on("exit", onEnd);
  return thread;
}

/** Throws if too few descriptors are free. A thread whose start fails for that reason does not give all of them back. */
function checkDescriptors(): void {
  const taken: number[] = [];
  try {
    while (taken.length < DESCRIPTORS) taken.push(fs.openSync(devNull, "r"));
  } finally {
    for (const fd of taken) fs.closeSync(fd);
  }
}

async function callIn<Name extends keyof Results>(
  thread: Thread,
  name: Name,
  values: readonly unknown[],
): Promise<Results[Name]> {
  const reply = await new Promise<Reply>((resolve) => {
    const done = (error: Error | null, value: unknown): void =>
      resolve(error ? { error } : { value });
    thread.onReply = resolve;
    if (thread.end !== undefined) resolve(thread.end);
    else if (thread.worker === undefined) Reflect.apply(fs[name], fs, [...values, done]);
    else thread.worker.postMessage([name, ...values], []);
  });
  if ("error" in reply) throw Object.assign(new Error(reply.error.message), reply.error);
  return reply.value as Results[Name];
}
