/** The calls that the benchmark makes of the libraries in `peers/package.json`. `npm ci` does not install them, so their own types are missing. */

import type { Store as LimitStore } from "express-rate-limit";
import type { Store as SessionStore } from "express-session";
import type { KeyvStorageAdapter } from "keyv";
import type { ServerOptions } from "socket.io";

export interface Peers {
  readonly "@dbos-inc/dbos-sdk": { readonly DBOS: Dbos };
  readonly "@keyv/redis": { readonly default: new (url: string) => KeyvStorageAdapter };
  readonly "@socket.io/redis-adapter": {
    readonly createAdapter: (publisher: Redis, subscriber: Redis) => ServerOptions["adapter"];
  };
  readonly bullmq: {
    readonly Queue: new <Data>(name: string, options: object) => BullmqQueue<Data>;
    readonly Worker: new <Data>(
      name: string,
      run: (job: { data: Data }) => Promise<void>,
      options: object,
    ) => BullmqWorker<Data>;
  };
  readonly "connect-redis": {
    readonly RedisStore: new (options: { client: Redis }) => Required<SessionStore>;
  };
  readonly ioredis: { readonly Redis: new (url: string) => Ioredis };
  readonly pg: { readonly Pool: new (options: object) => Pool };
  readonly "rate-limit-redis": {
    readonly RedisStore: new (options: {
      sendCommand: (...command: string[]) => Promise<unknown>;
    }) => LimitStore;
  };
  readonly redis: {
    readonly createClient: (options: { url: string }) => { connect(): Promise<Redis> };
  };
}

export interface BullmqQueue<Data> {
  addBulk(jobs: { name: string; data: Data }[]): Promise<unknown>;
}

interface BullmqWorker<Data> {
  on(event: "completed", listener: (job: { data: Data }) => void): void;
  waitUntilReady(): Promise<unknown>;
}

interface Dbos {
  setConfig(config: object): void;
  launch(): Promise<void>;
  registerWorkflow<Main>(main: Main, config: { name: string }): Main;
  runStep(step: () => Promise<unknown>, config: { name: string }): Promise<unknown>;
}

interface Ioredis {
  ping(): Promise<unknown>;
  get(key: string): Promise<unknown>;
  set(key: string, value: string | Uint8Array): Promise<unknown>;
  script(command: "LOAD", text: string): Promise<unknown>;
  evalsha(script: string, keys: number, key: string): Promise<unknown>;
}

interface Pool {
  query(query: string | { name: string; text: string; values: string[] }): Promise<unknown>;
}

interface Redis {
  ping(): Promise<unknown>;
  sendCommand(command: string[]): Promise<unknown>;
}
