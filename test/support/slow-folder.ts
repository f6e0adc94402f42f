/** The files of a log on a slow disk: writes and reads take time, and writes can be held back or made to fail. */

import type { Clock } from "../../src/raft/interfaces/clock.ts";
import type { LogFile, LogFolder } from "../../src/raft/storage/log/folder.ts";

/** The failure of a write. */
interface WriteFault {
  /** Error code of the operating system. */
  readonly code: "EIO" | "ENOSPC";
  /** Whether the bytes are written all the same. */
  readonly isApplied: boolean;
}

export interface SlowFolderOptions {
  readonly clock: Clock;
  readonly random: () => number;
  /** Returns how long the next read or write takes. */
  readonly delayMs: () => number;
}

export class SlowFolder implements LogFolder {
  /** Called when a write begins. */
  onWrite: () => void = () => undefined;
  readonly #folder: LogFolder;
  readonly #options: SlowFolderOptions;
  #fault: WriteFault | undefined;
  #isHolding = false;
  #held: (() => void)[] = [];
  #writes = 0;

  constructor(folder: LogFolder, options: SlowFolderOptions) {
    this.#folder = folder;
    this.#options = options;
  }

  /** Number of writes so far. */
  get writes(): number {
    return this.#writes;
  }

  /** Makes the next write reject. */
  failNextSync(fault: WriteFault): void {
    this.#fault = fault;
  }

  /** Delays all writes from now on. They may or may not survive a crash. */
  holdSyncs(): void {
    this.#isHolding = true;
  }

  /** Completes the delayed writes and stops delaying. */
  releaseSyncs(): void {
    this.#isHolding = false;
    for (const release of this.#held.splice(0)) release();
  }

  open(): Promise<void> {
    return this.#folder.open();
  }

  list(): Promise<readonly string[]> {
    return this.#folder.list();
  }

  create(name: string, size: number): Promise<void> {
    return this.#folder.create(name, size);
  }

  async openFile(name: string): Promise<LogFile> {
    return this.#fileOf(await this.#folder.openFile(name));
  }

  rename(from: string, to: string): Promise<void> {
    return this.#folder.rename(from, to);
  }

  remove(name: string): Promise<void> {
    return this.#folder.remove(name);
  }

  sync(): Promise<void> {
    return this.#folder.sync();
  }

  close(): Promise<void> {
    return this.#folder.close();
  }

  #fileOf(file: LogFile): LogFile {
    return {
      size: file.size,
      write: (bytes, position) => this.#write(() => file.write(bytes, position)),
      read: async (position, length) => {
        await this.#wait();
        return await file.read(position, length);
      },
      close: () => file.close(),
    };
  }

  async #write(write: () => Promise<void>): Promise<void> {
    this.#writes += 1;
    this.onWrite();
    const fault = this.#fault;
    this.#fault = undefined;
    if (fault !== undefined) {
      if (fault.isApplied) await write();
      throw Object.assign(new Error(`${fault.code}: injected`), { code: fault.code });
    }
    // A crash during the delay keeps the bytes in one case, and loses them in the other.
    const isEarly = this.#options.random() < 0.5;
    if (isEarly) await write();
    await this.#wait();
    if (this.#isHolding) await new Promise<void>((resolve) => this.#held.push(resolve));
    if (!isEarly) await write();
  }

  async #wait(): Promise<void> {
    const { clock, delayMs } = this.#options;
    const ms = delayMs();
    if (ms > 0) await new Promise<void>((done) => clock.setTimer(ms, done));
  }
}
