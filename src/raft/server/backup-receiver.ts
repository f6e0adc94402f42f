/** Receives the state of a backup from one client. The client sends the next part when the node has taken the last one. */

import { rejection, type RaftError } from "../errors.ts";

export class BackupReceiver implements AsyncIterable<Uint8Array> {
  #part: { readonly bytes: Uint8Array; readonly answer: (error?: RaftError) => void } | undefined;
  #wake: () => void = () => undefined;
  #hasEnded = false;

  /** Calls `answer` when the node has taken the part, or with an error if it never will. An empty part is the last one. */
  add(bytes: Uint8Array, answer: (error?: RaftError) => void): void {
    if (this.#hasEnded || this.#part !== undefined) return answer(noUpload());
    this.#part = { bytes, answer };
    this.#wake();
  }

  /** Makes the reading fail, unless the last part was taken. */
  end(): void {
    this.#hasEnded = true;
    this.#part?.answer(noUpload());
    this.#part = undefined;
    this.#wake();
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<Uint8Array> {
    for (;;) {
      if (this.#part === undefined && !this.#hasEnded)
        await new Promise<void>((resolve) => (this.#wake = resolve));
      if (this.#part === undefined) throw noUpload();
      const { bytes, answer } = this.#part;
      this.#part = undefined;
      answer();
      if (bytes.length === 0) return;
      yield bytes;
    }
  }
}

export function noUpload(): RaftError {
  return rejection("RAFT_ABORTED", "the upload of the backup has ended: begin again");
}
