/** A server with files that only the holder of a lock may use. It rejects each token that is lower than an earlier one. */

import { EventEmitter, once } from "node:events";
import { appendFileSync, readFileSync, writeFileSync } from "node:fs";
import type { RequestListener } from "node:http";
import { join } from "node:path";
import { systemClock } from "../../../src/raft/interfaces/clock.ts";

/** `GET` reads, `POST` appends a line, and `PUT` replaces the content. */
export type Method = "GET" | "POST" | "PUT";

/** An accepted request. */
export interface Access {
  /** Number of the process that has sent it. */
  readonly application: number;
  readonly token: number;
}

export class LockedFile extends EventEmitter<Record<Method, [access: Access]>> {
  /** The highest token so far. */
  token = 0;
  /** Number of accepted writes. */
  writes = 0;
  /** Number of requests with an outdated token. */
  rejected = 0;
  /** When the highest token arrived. */
  #newSince = 0;
  readonly #path: string;

  constructor(path: string, content: string) {
    super();
    this.#path = path;
    writeFileSync(path, content);
  }

  read(): string {
    return readFileSync(this.#path, "utf8");
  }

  /** Waits for the next accepted request with this method. */
  async next(method: Method, timeoutMs: number): Promise<Access> {
    try {
      const signal = AbortSignal.timeout(timeoutMs);
      const [access] = (await once(this, method, { signal })) as [Access];
      return access;
    } catch (cause) {
      throw new Error(`no ${method} request for ${this.#path} within ${timeoutMs} ms`, { cause });
    }
  }

  /**
   * Returns the status and the body of the response. The body is the content, or if the token is outdated, the time in milliseconds
   * since the arrival of the first higher one.
   */
  access(method: Method, text: string, access: Access): readonly [status: number, body: string] {
    const now = systemClock.now();
    if (access.token < this.token) {
      this.rejected += 1;
      return [409, String(now - this.#newSince)];
    }
    if (access.token > this.token) this.#newSince = now;
    this.token = access.token;
    if (method !== "GET") this.writes += 1;
    if (method === "POST") appendFileSync(this.#path, `${text}\n`);
    if (method === "PUT") writeFileSync(this.#path, text);
    this.emit(method, access);
    return [200, this.read()];
  }
}

export class FileServer {
  /** Each line is the token with which a job was run. */
  readonly jobs: LockedFile;
  readonly counter: LockedFile;
  readonly listener: RequestListener = ({ method, url = "" }, response) => {
    const { pathname, searchParams } = new URL(url, "http://server");
    const file = pathname === "/jobs" ? this.jobs : this.counter;
    const numberOf = (name: string): number => Number(searchParams.get(name));
    const access = { application: numberOf("application"), token: numberOf("token") };
    const [status, body] = file.access(method as Method, searchParams.get("text") ?? "", access);
    response.writeHead(status).end(body);
  };

  constructor(folder: string) {
    this.jobs = new LockedFile(join(folder, "jobs"), "");
    this.counter = new LockedFile(join(folder, "counter"), "0");
  }
}
