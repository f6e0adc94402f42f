/** Writes the calls that a user's code makes on `db` into the journal, and its locks. */

import { messageOf } from "../../../src/raft/errors.ts";
import { isObject } from "../../../src/raft/util/objects.ts";
import { LockHandle } from "../../../src/store/locks/client/locks.ts";
import { runningNow, within, type Running } from "./awaits.ts";
import type { Activity, Journal } from "./journal.ts";
import { valueText } from "../operation.ts";

type Method = (...given: unknown[]) => unknown;

/** Methods that only return an object with more methods. */
const HANDLES = new Set("use table queue topic channel lock semaphore election".split(" "));

/** Fields of results that only concern the log. */
const HIDDEN = new Set(["index", "modifiedIndex"]);

const MAX_TEXT = 100;

export class RecordedCalls {
  readonly #journal: Journal;
  readonly #known = new WeakSet<object>();

  constructor(journal: Journal) {
    this.#journal = journal;
  }

  /**
   * Returns `target` with methods that are recorded as `path.method(...)`. It stays the same object unless it is frozen, because the library
   * recognizes its own objects.
   */
  watch<Target extends object>(target: Target, path: string, isModule = false): Target {
    if (this.#known.has(target)) return target;
    const watched = Object.isFrozen(target) ? { ...target } : target;
    this.#known.add(watched);
    for (const [name, method] of methodsOf(target)) {
      const call = method.bind(target);
      const value: Method = (...given) => {
        const running = runningNow();
        // The library calls its own methods, too.
        if (running === undefined) return call(...given);
        if (!isModule && HANDLES.has(name)) return this.#handle(call, given, path, name);
        const text = `${path}.${name}(${given.map(argumentText).join(", ")})`;
        const shown = isModule ? shortText : resultText;
        return within(undefined, () => this.#call(running, { call, given, path, text, shown }));
      };
      Reflect.defineProperty(watched, name, { value, configurable: true, writable: true });
    }
    return watched;
  }

  #handle(call: Method, given: readonly unknown[], path: string, name: string): object {
    const handle = call(...given) as object;
    const [first, second] = given;
    const own = String(isObject(first) ? first["name"] : first);
    if (name === "use")
      return this.watch(handle, path === "db" ? own : `${path}.use(${own})`, true);
    const names = typeof second === "string" ? `${own}, '${second}'` : `'${own}'`;
    return this.watch(handle, `${path}.${name}(${names})`);
  }

  #call(running: Running, { call, given, path, text, shown }: RecordedCall): unknown {
    const { count, end } = this.#journal.begin(running.task, "call", text, `calls ${text}`);
    const fail = (error: unknown): never => {
      endWithError(end, `${text} throws`, error);
      throw error;
    };
    const succeed = (value: unknown): void => {
      const result = value instanceof LockHandle ? undefined : shown(value);
      const isSilent = value === undefined || result === undefined;
      end("ok", `${text} returns${isSilent ? "" : ` ${result}`}`, isSilent ? undefined : result);
    };
    let result: unknown;
    try {
      result = call(...given.map((each) => this.#argument(running, each, path, text)));
    } catch (error) {
      fail(error);
    }
    if (!(result instanceof Promise)) {
      // `tx.enqueue` returns the id of its job.
      if (typeof result === "string") succeed(result);
      else end("ok");
      return result;
    }
    count();
    running.onImpure?.(`calls ${text}`);
    return result.then(async (value: unknown) => {
      succeed(value);
      if (value instanceof LockHandle) this.#hold(running, value, path);
      const interruption = running.onAwait(text);
      if (interruption !== undefined) await new Promise<void>((resolve) => interruption(resolve));
      return value;
    }, fail);
  }

  /** A function, as for `transaction` or `run`, is the user's code again. */
  #argument(running: Running, argument: unknown, path: string, text: string): unknown {
    if (typeof argument !== "function") return argument;
    return (...given: unknown[]): unknown => {
      const [first] = given;
      if (first instanceof LockHandle) this.#hold(running, first, path);
      else if (text.startsWith("db.transaction(") && isObject(first))
        given[0] = this.watch(first, "tx");
      return within(running, () => (argument as Method)(...given));
    };
  }

  #hold({ task }: Running, lock: LockHandle, path: string): void {
    if (lock.lease.isLost()) return;
    const name = path.replace(/^db\.(\w+)\((.*)\)$/s, "the $1 $2");
    const held = `${name} with the token ${lock.token}`;
    const { end } = this.#journal.begin(task, "lock", `holds ${held}`, `gets ${held}`);
    const release = lock.release.bind(lock);
    lock.release = () => {
      if (lock.lease.isLost()) end("rejected", `has lost ${name} before its release`, "lost");
      else end("ok", `releases ${name}`);
      return within(undefined, release);
    };
  }
}

interface RecordedCall {
  readonly call: Method;
  readonly given: readonly unknown[];
  /** The object, such as `db.lock('file')`. */
  readonly path: string;
  readonly text: string;
  readonly shown: (result: unknown) => string;
}

/** Ends an activity with a line such as `the handler throws: the seat is taken`. */
export function endWithError(end: Activity["end"], verb: string, error: unknown): void {
  const outcome = isObject(error) ? error["outcome"] : undefined;
  const doubt = outcome === "unknown" ? " (it may take effect nevertheless)" : "";
  const message = clipped(messageOf(error));
  end(
    outcome === "rejected" ? outcome : "unknown",
    `${verb}: ${message}${doubt}`,
    `error: ${message}`,
  );
}

/** Describes a value in a part of a line. */
export function shortText(value: unknown): string {
  return clipped(valueText(value));
}

function clipped(text: string): string {
  const line = text.replaceAll(/\s*\n\s*/g, " ");
  return line.length > MAX_TEXT ? `${line.slice(0, MAX_TEXT)}...` : line;
}

function argumentText(value: unknown): string {
  return typeof value === "function" ? "..." : shortText(value);
}

function resultText(result: unknown): string {
  if (!isObject(result) || !("index" in result)) return shortText(result);
  const fields = Object.entries(result).filter(
    ([name, value]) => !HIDDEN.has(name) && (value !== undefined || name === "value"),
  );
  return shortText(Object.fromEntries(fields));
}

function methodsOf(target: object): ReadonlyMap<string, Method> {
  const methods = new Map<string, Method>();
  let owner: object | null = target;
  for (; owner !== null && owner !== Object.prototype; owner = Reflect.getPrototypeOf(owner)) {
    for (const [name, { value }] of Object.entries(Object.getOwnPropertyDescriptors(owner))) {
      if (typeof value === "function" && name !== "constructor" && !methods.has(name))
        methods.set(name, value as Method);
    }
  }
  return methods;
}
