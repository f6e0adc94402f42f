/** State machines for tests of `simulate`: correct ones, and some with typical bugs. */

import type { AppliedCommand, StateMachine } from "../../../src/raft/interfaces/state-machine.ts";
import type { SimulatedClient } from "../../../sim/user-code/index.ts";

/** A correct state machine. It counts how often each name was proposed, and returns that count. */
export class Tally implements StateMachine<number, string, number> {
  protected counts = new Map<string, number>();

  apply(commands: readonly AppliedCommand[]): readonly number[] {
    return commands.map(({ payload }) => this.add(Buffer.from(payload).toString()));
  }

  query(name: string): number {
    return this.counts.get(name) ?? 0;
  }

  async *snapshot(): AsyncGenerator<Uint8Array> {
    yield Buffer.from(JSON.stringify(this.plain()));
  }

  async restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    this.fill(JSON.parse(await textOf(chunks)) as [string, number][]);
  }

  get total(): number {
    return [...this.counts.values()].reduce((sum, count) => sum + count, 0);
  }

  protected add(name: string): number {
    const count = (this.counts.get(name) ?? 0) + 1;
    this.counts.set(name, count);
    return count;
  }

  protected plain(): [string, number][] {
    return [...this.counts].toSorted(([a], [b]) => (a < b ? -1 : 1));
  }

  protected fill(plain: readonly [string, number][]): void {
    this.counts = new Map(plain);
  }
}

/** A bug: it overwrites the bytes of commands, which the log still uses. */
export class Wiping extends Tally {
  override apply(commands: readonly AppliedCommand[]): readonly number[] {
    const results = super.apply(commands);
    for (const { payload } of commands) payload.fill(0);
    return results;
  }
}

/** A bug: its results are random. */
export class Dice extends Tally {
  protected override add(name: string): number {
    return super.add(name) + Math.random();
  }
}

/** A bug: its snapshots leave out one name. */
export class Forgetful extends Tally {
  protected override plain(): [string, number][] {
    return super.plain().filter(([name]) => name !== "a");
  }
}

/** A bug: `restore` increments each count. */
export class Hoarder extends Tally {
  protected override fill(plain: readonly [string, number][]): void {
    this.counts = new Map(plain.map(([name, count]) => [name, count + 1]));
  }
}

/** A bug: `restore` reduces each count above 3 to 3. */
export class Capped extends Tally {
  protected override fill(plain: readonly [string, number][]): void {
    super.fill(plain.map(([name, count]) => [name, Math.min(count, 3)]));
  }
}

/** A correct state machine whose snapshot has one chunk per name. */
export class Lines extends Tally {
  override async *snapshot(): AsyncGenerator<Uint8Array> {
    for (const pair of this.pairs()) yield Buffer.from(`${JSON.stringify(pair)}\n`);
  }

  override async restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    const lines = (await textOf(chunks)).split("\n").slice(0, -1);
    this.fill(lines.map((line) => JSON.parse(line) as [string, number]));
  }

  /** The current counts, which later commands do not change. */
  protected pairs(): Iterable<[string, number]> {
    return [...this.counts];
  }
}

/** A bug: later commands change the rest of a snapshot that is still being written. */
export class Live extends Lines {
  protected override pairs(): Iterable<[string, number]> {
    return this.counts;
  }
}

/** A bug: once a quarter of a snapshot is left, later commands change that quarter. */
export class Thawing extends Lines {
  #thawed = new Map<string, [string, number]>();

  protected override *pairs(): Generator<[string, number]> {
    const copy = [...this.counts];
    const quarter = Math.floor(copy.length / 4);
    yield* copy.slice(0, -quarter);
    const rest = copy.slice(-quarter);
    this.#thawed = new Map(rest.map((pair) => [pair[0], pair]));
    yield* rest;
    this.#thawed.clear();
  }

  protected override add(name: string): number {
    const count = super.add(name);
    const pair = this.#thawed.get(name);
    if (pair !== undefined) pair[1] = count;
    return count;
  }
}

/** A bug: its results depend on how commands are batched. */
export class Batcher extends Tally {
  override apply(commands: readonly AppliedCommand[]): readonly number[] {
    const results = super.apply(commands);
    return results.map(() => results.length);
  }
}

/** A correct state machine whose snapshot depends on the order of its map, which can change after a restore. */
export class Unordered extends Tally {
  protected override plain(): [string, number][] {
    const [first, ...rest] = [...this.counts];
    return first === undefined ? [] : [...rest, first];
  }
}

/** A correct state machine with asynchronous methods. */
export class Slow implements StateMachine<number, string, number> {
  readonly #tally = new Tally();

  async apply(commands: readonly AppliedCommand[]): Promise<readonly number[]> {
    await Promise.resolve();
    return this.#tally.apply(commands);
  }

  async query(name: string): Promise<number> {
    await Promise.resolve();
    return this.#tally.query(name);
  }

  snapshot(): AsyncGenerator<Uint8Array> {
    return this.#tally.snapshot();
  }

  restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    return this.#tally.restore(chunks);
  }
}

/** Three of four calls propose a command, the others read. */
export async function workload({
  random,
  propose,
  read,
}: Pick<SimulatedClient<Tally>, "random" | "propose" | "read">): Promise<void> {
  const name = random.pick(["a", "b", "c"]);
  if (random.below(4) > 0) await propose(Buffer.from(name));
  else await read(name, { consistency: random.pick(["linearizable", "local"]) });
}

async function textOf(chunks: AsyncIterable<Uint8Array>): Promise<string> {
  let text = "";
  for await (const chunk of chunks) text += Buffer.from(chunk).toString();
  return text;
}
