/** Sends load to a node in the same process, through `submit` and `submitRead`. */

import type { CompletionHandler } from "../../src/raft/interfaces/results.ts";
import type { RaftNode } from "../../src/raft/index.ts";
import type { LogIndex, RaftError } from "../../src/index.ts";
import type { Job } from "../load/job.ts";
import type { Outcome, Target } from "../load/target.ts";
import { encodePut } from "./map-machine.ts";

export class EmbeddedTarget implements Target, CompletionHandler<unknown> {
  readonly #node: RaftNode<undefined, string, string | undefined>;
  #outcome: Outcome | undefined;
  #consistency: Job["consistency"];

  constructor(node: RaftNode<undefined, string, string | undefined>) {
    this.#node = node;
  }

  async prepare({ consistency }: Job): Promise<void> {
    this.#consistency = consistency;
    await this.#node.waitForLeader();
  }

  put(token: number, key: string, value: string, outcome: Outcome): void {
    this.#outcome = outcome;
    this.#node.submit(encodePut(key, value), this, token);
  }

  get(token: number, key: string, outcome: Outcome): void {
    this.#outcome = outcome;
    this.#node.submitRead(key, this, token, this.#consistency);
  }

  completed(token: number, _index: LogIndex, _value: unknown): void {
    this.#outcome?.done(token);
  }

  failed(token: number, error: RaftError): void {
    this.#outcome?.failed(token, error);
  }
}
