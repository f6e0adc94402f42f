/**
 * Runs calls of the file system in a thread of their own.
 *
 * Node's asynchronous calls share four threads with the whole process, also from a worker. Behind the password hashes of an application, a
 * write to the log would wait for seconds, and the leader would step down. Synchronous calls avoid that pool, but a slow disk would then
 * hold up the heartbeats. So another thread makes the synchronous calls.
 */

import fs from "node:fs";
import { devNull } from "node:os";
import {
  MessageChannel,
  receiveMessageOnPort,
  Worker,
  type MessagePort,
} from "node:worker_threads";
import { PRIVATE_FILE } from "../../util/folders.ts";
import { IS_NODE } from "../../util/runtime.ts";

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

/** The kinds of work for the thread. For `call`, the name and the arguments of the function arrive as a message. */
const TASKS = { call: 1, read: 2, write: 3 };

/**
 * The thread's program. It is a string so that bundlers need not find a file, and because Node would read a file in the shared thread pool.
 * The two threads wake each other with `Atomics`, which takes half as long as an event of a port.
 */
const PROGRAM = `const fs = require("node:fs"), { receiveMessageOnPort, workerData } = require("node:worker_threads");
const { port, signals, numbers, shared } = workerData;
for (;;) {
  Atomics.wait(signals, 0, 0);
  const task = Atomics.exchange(signals, 0, 0);
  if (task === 0) continue;
  try {
    if (task === ${TASKS.call}) {
      const [name, ...values] = receiveMessageOnPort(port).message;
      port.postMessage({ value: fs[name + "Sync"](...values) });
    } else numbers[3] = (task === ${TASKS.read} ? fs.readSync : fs.writeSync)(numbers[0], shared, 0, numbers[1], numbers[2]);
  } catch (error) {
    port.postMessage({ error: { ...error, message: error.message } });
  }
  Atomics.notify(signals, 1);
}`;

/** Time in milliseconds after which an unused thread ends. A thread takes about 8 MB. */
const IDLE_MS = 10_000;

/** Maximum size in bytes of one read or write. The memory is only used as far as it has been written. */
const SHARED_BYTES = 4 * 1024 * 1024;

/** Number of file descriptors that must be free to start a thread. */
const DESCRIPTORS = 8;

/** Makes one call at a time. */
interface Thread {
  readonly worker: Worker | undefined;
  /** Whether the thread has ended, which closes its files. */
  readonly hasEnded: boolean;
  call(name: keyof Results, values: readonly unknown[]): Promise<unknown>;
  move(name: "read" | "write", fd: number, bytes: Uint8Array, position: number): Promise<number>;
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
    return this.#thread?.hasEnded === true;
  }

  call<Name extends keyof Results>(name: Name, ...values: unknown[]): Promise<Results[Name]> {
    return this.#inTurn(async (thread) => {
      if (name === "close") this.#files -= 1;
      const result = (await thread.call(name, values)) as Results[Name];
      if (name === "open") this.#files += 1;
      return result;
    });
  }

  /** Reads or writes the start of `bytes` at `position` of a file. Resolves with the number of bytes. */
  move(name: "read" | "write", fd: number, bytes: Uint8Array, position: number): Promise<number> {
    return this.#inTurn((thread) => thread.move(name, fd, bytes, position));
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
    if (!thread.hasEnded) return thread;
  }
  checkDescriptors();
  // Deno and Bun do not have libuv's pool, and the threads of Deno cannot share an open file.
  return IS_NODE ? new OwnThread() : { ...RUNTIME_THREAD };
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

class OwnThread implements Thread {
  readonly worker: Worker;
  readonly #port: MessagePort;
  /** The thread waits for a task at position 0, and this object waits for its end at position 1. */
  readonly #signals = new Int32Array(new SharedArrayBuffer(8));
  /** The descriptor, the length, the position and the result of a read or a write. */
  readonly #numbers = new Float64Array(new SharedArrayBuffer(32));
  /** Carries the bytes of reads and writes. A message would allocate them anew each time. */
  readonly #shared = new Uint8Array(new SharedArrayBuffer(SHARED_BYTES));
  #end: Reply | undefined;

  constructor() {
    const { port1, port2: port } = new MessageChannel();
    const workerData = {
      port,
      signals: this.#signals,
      numbers: this.#numbers,
      shared: this.#shared,
    };
    // Without the flags and the variables of the process, its preloads do not run again.
    const options = { eval: true, execArgv: [], env: {}, name: "quorate log", workerData };
    const onEnd = (why: unknown): void => {
      this.#end ??= { error: { message: `its thread has ended: ${String(why)}` } };
      port1.close();
      Atomics.notify(this.#signals, 1);
    };
    this.#port = port1;
    this.worker = new Worker(PROGRAM, { ...options, transferList: [port] });
    this.worker.on("error", onEnd).on("exit", onEnd);
  }

  get hasEnded(): boolean {
    return this.#end !== undefined;
  }

  async call(name: keyof Results, values: readonly unknown[]): Promise<unknown> {
    this.#port.postMessage([name, ...values], []);
    await this.#run(TASKS.call);
    return this.#reply();
  }

  async move(
    name: "read" | "write",
    fd: number,
    bytes: Uint8Array,
    position: number,
  ): Promise<number> {
    const [numbers, length] = [this.#numbers, Math.min(bytes.length, SHARED_BYTES)];
    numbers[0] = fd;
    numbers[1] = length;
    numbers[2] = position;
    numbers[3] = -1;
    if (name === "write")
      this.#shared.set(length < bytes.length ? bytes.subarray(0, length) : bytes);
    await this.#run(TASKS[name]);
    const count = numbers[3];
    if (count < 0) return this.#reply() as never;
    if (name === "read") bytes.set(this.#shared.subarray(0, count));
    return count;
  }

  /** Settles when the task or the thread has ended. */
  #run(task: number): unknown {
    if (this.hasEnded) return undefined;
    const { value } = Atomics.waitAsync(this.#signals, 1, 0);
    Atomics.store(this.#signals, 0, task);
    Atomics.notify(this.#signals, 0);
    return value;
  }

  /** Returns the value of the last task, or throws its error. */
  #reply(): unknown {
    const reply = this.#end ?? (receiveMessageOnPort(this.#port)?.message as Reply);
    if ("error" in reply) throw Object.assign(new Error(reply.error.message), reply.error);
    return reply.value;
  }
}

/** Leaves the calls to the runtime. */
const RUNTIME_THREAD: Thread = {
  worker: undefined,
  hasEnded: false,
  call: (name, values) =>
    new Promise((resolve, reject) => {
      const done = (error: Error | null, value: unknown): void =>
        error ? reject(error) : resolve(value);
      Reflect.apply(fs[name], fs, [...values, done]);
    }),
  move: (name, fd, bytes, position) =>
    RUNTIME_THREAD.call(name, [
      fd,
      bytes,
      0,
      Math.min(bytes.length, SHARED_BYTES),
      position,
    ]) as Promise<number>,
};
