/**
 * The files of a folder on a disk with all faults that a real disk may have, and no others. An interrupted write can miss any
 * sectors, and be torn in the middle of one. Data that a killed process has written can be read, but may still be lost, and so
 * may changes of names that were not synced. All choices are random with a seed, and take no time.
 *
 * Each file has two versions: one on the disk and one in the page cache. A completed write changes both. An interrupted
 * write leaves each sector old, new, or new only in the cache. The last one may have only the first of its new bytes.
 */

/** `"kill"`: the process dies, and the page cache survives. `"power"`: both are lost. */
export type Crash = "kill" | "power";

/** A change in progress. One of the methods must be called once, unless a crash comes first. */
export interface Effect {
  /** Completes the change. */
  readonly finish: () => void;
  /** Interrupts the change. `"dropped"`: the change can be read, but does not reach the disk, now or later. */
  readonly breakOff: (how?: "torn" | "dropped") => void;
}

/** The content of a file. It still exists after the file was removed, while a process has it open. */
export interface Content {
  disk: Buffer;
  cache: Buffer;
  /** Sectors that are only in the cache. */
  readonly dirty: Set<number>;
  /** Whether the disk and the cache are equal, because no write was interrupted since the last power cut. */
  isClean: boolean;
  isBeingWritten: boolean;
}

export type Names = ReadonlyMap<string, Content>;

export class Files {
  readonly #random: () => number;
  readonly #sectorBytes: number;
  /** Called if the user of the files violates the contract of `LogFolder`. */
  readonly #onMisuse: (message: string) => void;
  /** The possible names after a power cut, oldest first. Processes see the last ones. */
  #names: readonly [Names, ...Names[]];
  readonly #inProgress = new Set<Effect>();

  constructor(
    random: () => number,
    onMisuse: (message: string) => void,
    { sectorBytes = 512, names = new Map() }: { sectorBytes?: number; names?: Names } = {},
  ) {
    this.#random = random;
    this.#onMisuse = onMisuse;
    this.#sectorBytes = sectorBytes;
    this.#names = [names];
  }

  /** The files that a process sees. */
  get shown(): Names {
    return this.#names.at(-1) ?? this.#names[0];
  }

  /** The files as they were when the folder was last synced. */
  get durable(): Names {
    return this.#names[0];
  }

  /** Returns the content of a file. Throws if the file does not exist. */
  contentOf(name: string): Content {
    const content = this.shown.get(name);
    if (content === undefined) throw new Error(`ENOENT: ${name} does not exist`);
    return content;
  }

  /** Returns the name of a file, or an empty text if it was removed. */
  nameOf(content: Content): string {
    for (const [name, each] of this.shown) if (each === content) return name;
    return "";
  }

  /** Crashes, and interrupts all changes in progress. */
  crash(how: Crash): void {
    for (const effect of this.#inProgress) effect.breakOff();
    this.#inProgress.clear();
    const contents = new Set(this.#names.flatMap((names) => [...names.values()]));
    for (const content of contents) {
      content.isBeingWritten = false;
      this.#writeBack(content, how);
    }
    if (how === "power") this.#names = [this.#pick(this.#names)];
  }

  create(name: string, size: number): Effect {
    return this.#begin(
      () => this.#show(withFile(this.shown, name, emptyContent(size))),
      () => {
        const length = this.#pick([size, size, Math.floor(this.#random() * size)]);
        if (this.#random() < 0.7) this.#show(withFile(this.shown, name, emptyContent(length)));
      },
    );
  }

  rename(from: string, to: string): Effect {
    const content = this.contentOf(from);
    return this.#changeNames(() => withFile(withoutFile(this.shown, from), to, content));
  }

  remove(name: string): Effect {
    return this.#changeNames(() => withoutFile(this.shown, name));
  }

  /** Makes the names durable that are visible now. Later changes of names stay undecided. */
  sync(): Effect {
    const { shown } = this;
    const finish = (): void => {
      const [first = shown, ...others] = this.#names.slice(Math.max(0, this.#names.indexOf(shown)));
      this.#names = [first, ...others];
    };
    return this.#begin(finish, () => {
      if (this.#random() < 0.5) finish();
    });
  }

  write(content: Content, bytes: Uint8Array, position: number): Effect {
    this.#must(!content.isBeingWritten, "concurrent writes to a file");
    content.isBeingWritten = true;
    const asked = Buffer.from(bytes);
    const release = (): void => {
      content.isBeingWritten = false;
      this.#must(asked.equals(bytes), "the bytes changed during the write");
    };
    const sectors = this.#sectorsOf(position, position + asked.length);
    const take = (sector: number, part = 1): void => {
      const from = Math.max(position, sector * this.#sectorBytes);
      const end = Math.min(position + asked.length, (sector + 1) * this.#sectorBytes);
      const to = from + Math.ceil(part * (end - from));
      enlarge(content, to);
      asked.copy(content.cache, from, from - position, to - position);
      content.dirty.add(sector);
    };
    return this.#begin(
      () => {
        release();
        enlarge(content, position + asked.length);
        if (content.isClean) {
          asked.copy(content.cache, position);
          asked.copy(content.disk, position);
          return;
        }
        for (const sector of sectors) {
          take(sector);
          this.#copySector(content, sector);
        }
      },
      (how) => {
        release();
        content.isClean = false;
        const reached = how === "dropped" ? sectors : this.#subset(sectors);
        const torn = how === "torn" && this.#random() < 0.3 ? this.#random() : undefined;
        const last = reached.at(-1);
        for (const sector of reached) take(sector, sector === last ? torn : 1);
        for (const sector of how === "dropped" ? [] : this.#subset(reached))
          this.#copySector(content, sector);
        if (how === "dropped") content.dirty.clear();
      },
    );
  }

  #begin(finish: () => void, breakOff: (how: "torn" | "dropped") => void): Effect {
    const effect: Effect = {
      finish: () => {
        this.#inProgress.delete(effect);
        finish();
      },
      breakOff: (how = "torn") => {
        this.#inProgress.delete(effect);
        breakOff(how);
      },
    };
    this.#inProgress.add(effect);
    return effect;
  }

  #changeNames(changed: () => Names): Effect {
    return this.#begin(
      () => this.#show(changed()),
      () => {
        if (this.#random() < 0.5) this.#show(changed());
      },
    );
  }

  /** Sets the names without syncing the folder. */
  #show(names: Names): void {
    this.#names = [...this.#names, names];
  }

  /** Writes some of the sectors that are only in the cache to the disk. After a power cut, the others are lost. */
  #writeBack(content: Content, how: Crash): void {
    const { dirty } = content;
    for (const sector of this.#subset([...dirty])) this.#copySector(content, sector);
    if (how === "kill") return;
    dirty.clear();
    content.disk.copy(content.cache);
    content.isClean = true;
  }

  #copySector({ cache, disk, dirty }: Content, sector: number): void {
    const begin = sector * this.#sectorBytes;
    cache.copy(disk, begin, begin, begin + this.#sectorBytes);
    dirty.delete(sector);
  }

  #sectorsOf(from: number, to: number): readonly number[] {
    const first = Math.floor(from / this.#sectorBytes);
    const count = Math.ceil(to / this.#sectorBytes) - first;
    return Array.from({ length: count }, (_, n) => first + n);
  }

  /** Returns a random subset: none, all, the first ones, all but one, or any. */
  #subset(sectors: readonly number[]): readonly number[] {
    const cut = Math.floor(this.#random() * sectors.length);
    const shape = this.#pick(["none", "all", "first", "all but one", "any"]);
    if (shape === "none") return [];
    if (shape === "all") return sectors;
    if (shape === "first") return sectors.slice(0, cut);
    if (shape === "all but one") return sectors.filter((_, n) => n !== cut);
    return sectors.filter(() => this.#random() < 0.5);
  }

  #pick<Item>(items: readonly [Item, ...Item[]]): Item {
    return items[Math.floor(this.#random() * items.length)] ?? items[0];
  }

  #must(condition: boolean, message: string): void {
    if (!condition) this.#onMisuse(message);
  }
}

/** Returns a file that has these bytes on the disk and in the cache. */
export function contentOf(bytes: Buffer): Content {
  return contentWith(Buffer.from(bytes), Buffer.from(bytes));
}

function contentWith(disk: Buffer, cache: Buffer): Content {
  return { disk, cache, dirty: new Set(), isClean: true, isBeingWritten: false };
}

function emptyContent(size: number): Content {
  const both = Buffer.alloc(2 * size);
  return contentWith(both.subarray(0, size), both.subarray(size));
}

/** The larger buffers into which files can grow. Without them, each chunk of a snapshot would copy all earlier chunks. */
const rooms = new WeakMap<Buffer, Buffer>();

/** Adds zeros to a file that is shorter than `size`. */
function enlarge(content: Content, size: number): void {
  if (size <= content.cache.length) return;
  for (const version of ["disk", "cache"] as const) {
    let room = rooms.get(content[version]);
    if (room === undefined || room.length < size)
      content[version].copy((room = Buffer.alloc(4 * size)));
    content[version] = room.subarray(0, size);
    rooms.set(content[version], room);
  }
}

function withFile(names: Names, name: string, content: Content): Names {
  return new Map([...names, [name, content]]);
}

function withoutFile(names: Names, name: string): Names {
  return new Map([...names].filter(([each]) => each !== name));
}
