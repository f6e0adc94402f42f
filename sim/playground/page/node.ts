/** Substitutes for the parts of Node that the simulator and the library use. The build puts them in the place of these modules and globals. */

export { Buffer } from "buffer";

/** The files of the report page by their names, as JSON. The build defines it. */
declare const FILES: string;

type Listener = (value: unknown) => void;

export class EventEmitter {
  readonly #listeners = new Map<string, readonly Listener[]>();

  on(name: string, listener: Listener): void {
    this.#listeners.set(name, [...(this.#listeners.get(name) ?? []), listener]);
  }

  off(name: string, listener: Listener): void {
    this.#listeners.set(name, this.#listeners.get(name)?.filter((each) => each !== listener) ?? []);
  }

  listenerCount(name: string): number {
    return this.#listeners.get(name)?.length ?? 0;
  }

  emit(name: string, value: unknown): void {
    for (const listener of this.#listeners.get(name) ?? []) listener(value);
  }
}

export const process = Object.assign(new EventEmitter(), { env: {}, versions: { node: "" } });
addEventListener("unhandledrejection", ({ reason }) => process.emit("unhandledRejection", reason));
// This has no effect if the browser has the symbol.
for (const name of ["dispose", "asyncDispose"]) Reflect.set(Symbol, name, Symbol(name));

const turns: (() => void)[] = [];
const shared = new globalThis.MessageChannel();
shared.port1.addEventListener("message", () => turns.shift()?.());
shared.port1.start();

/** The scheduler opens a channel for each turn. That is slow in a browser, so all turns share one. */
class Turn {
  readonly port1 = {
    once: (_: string, run: () => void) => turns.push(run),
    close: () => undefined,
  };
  readonly port2 = shared.port2;
}
export { Turn as MessageChannel };

const CRC_TABLE = Int32Array.from({ length: 256 }, (_, byte) => {
  let crc = byte;
  for (let bit = 0; bit < 8; bit += 1) crc = (crc >>> 1) ^ (crc & 1 ? 0xedb88320 : 0);
  return crc;
});

export function crc32(data: Uint8Array | string, start = 0): number {
  const bytes = typeof data === "string" ? new TextEncoder().encode(data) : data;
  let crc = ~start;
  for (let at = 0; at < bytes.length; at += 1)
    crc = (crc >>> 8) ^ (CRC_TABLE[(crc ^ (bytes[at] ?? 0)) & 255] ?? 0);
  return ~crc >>> 0;
}

export const channel = (): object => ({ hasSubscribers: false });
export const inspect = (value: unknown): string => JSON.stringify(value);
export const isAsyncFunction = (): boolean => false;
export const isPromise = (value: unknown): boolean => value instanceof Promise;
export const isDate = (value: unknown): boolean => value instanceof Date;
export const isProxy = (): boolean => false;
export const isIPv6 = (text: string): boolean => /^[\da-f.]*(?::[\da-f.]*){2,7}$/i.test(text);
export const readFileSync = ({ pathname }: URL): unknown =>
  Reflect.get(JSON.parse(FILES), pathname.split("/").at(-1) ?? "");

function missing(): never {
  throw new Error("this function of Node is missing in a browser");
}
export { missing as existsSync, missing as hash, missing as isDeepStrictEqual };
export { missing as createRequire, missing as getHeapStatistics, missing as randomInt };
