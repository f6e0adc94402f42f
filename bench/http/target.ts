/** Sends load as JSON over HTTP, with one connection for each writer. */

import { Agent, request } from "node:http";
import type { Outcome, Target } from "../load/target.ts";

/** The paths of a system, and how its keys and values appear in JSON. */
interface Api {
  readonly put: string;
  readonly get: string;
  readonly encode: (text: string) => string;
}

const QUORATE: Api = { put: "/v1/keys/put", get: "/v1/keys/get", encode: (text) => text };
const ETCD: Api = { put: "/v3/kv/put", get: "/v3/kv/range", encode: btoa };

export class HttpTarget implements Target {
  readonly #api: Api;
  readonly #port: number;
  #agent: Agent | undefined;

  constructor(system: string, port: number) {
    this.#api = system === "etcd" ? ETCD : QUORATE;
    this.#port = port;
  }

  prepare(): Promise<void> {
    this.#agent?.destroy();
    this.#agent = new Agent({ keepAlive: true });
    return Promise.resolve();
  }

  put(token: number, key: string, value: string, outcome: Outcome): void {
    const { put, encode } = this.#api;
    this.#post(put, { key: encode(key), value: encode(value) }, token, outcome);
  }

  get(token: number, key: string, outcome: Outcome): void {
    const { get, encode } = this.#api;
    this.#post(get, { key: encode(key) }, token, outcome);
  }

  #post(path: string, body: object, token: number, outcome: Outcome): void {
    const fail = (error: unknown): void => outcome.failed(token, error);
    const headers = { "content-type": "application/json" };
    const place = { host: "127.0.0.1", port: this.#port, path, agent: this.#agent };
    request({ ...place, method: "POST", headers }, (response) => {
      const { statusCode } = response;
      response.resume().on("error", fail);
      response.on("end", () => {
        if (statusCode === 200) outcome.done(token);
        else fail(new Error(`the status is ${statusCode}`));
      });
    })
      .on("error", fail)
      .end(JSON.stringify(body));
  }
}
