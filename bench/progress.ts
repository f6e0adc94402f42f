/** Shows the progress on the standard error, so that a pipe gets only the results. */

import type { Progress } from "./run.ts";

/** Returns to the start of the line and clears it. */
const CLEAR = "\r\u001B[K";

/** A terminal has one line that changes. A file gets a line for each step. */
export class TerminalProgress implements Progress {
  section = "preparing";
  #step = "";
  #round = "";
  readonly #clock = process.stderr.isTTY ? setInterval(() => this.#show(), 1000) : undefined;

  step(text: string): void {
    this.#step = text;
    this.#round = "";
    this.#show();
  }

  round(round: number, rounds: number): void {
    this.#round = `, round ${round} of ${rounds}`;
  }

  end(): void {
    clearInterval(this.#clock);
    process.stderr.write(process.stderr.isTTY ? CLEAR : "\n");
  }

  #show(): void {
    const { stderr } = process;
    const seconds = Math.floor(performance.now() / 1000);
    const time = `${Math.floor(seconds / 60)}:${String(seconds % 60).padStart(2, "0")}`;
    const line = `${time} ${this.section}: ${this.#step}${this.#round}`;
    // A line that wraps could not be cleared.
    stderr.write(stderr.isTTY ? CLEAR + line.slice(0, (stderr.columns || 80) - 1) : `${line}\n`);
  }
}
