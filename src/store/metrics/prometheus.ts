/** Counters, gauges and histograms in the text format of Prometheus, version 0.0.4. */

export type Labels = Readonly<Record<string, string>>;

/** Upper bounds of the buckets of all histograms, in seconds. */
const BOUNDS = [0.0005, 0.002, 0.01, 0.05, 0.25, 1] as const;

/** A number for each combination of labels. */
export class Metric {
  readonly #head: string;
  readonly #name: string;
  readonly #values = new Map<string, number>();

  /** By convention, the name of a counter ends with `_total`. */
  constructor(type: "counter" | "gauge", name: string, help: string) {
    this.#head = headOf(type, name, help);
    this.#name = name;
  }

  add(labels: Labels, amount = 1): void {
    const key = textOf(labels);
    this.#values.set(key, (this.#values.get(key) ?? 0) + amount);
  }

  set(labels: Labels, value: number): void {
    this.#values.set(textOf(labels), value);
  }

  toString(): string {
    const lines = [...this.#values].map(([labels, value]) => `${this.#name}{${labels}} ${value}\n`);
    return this.#head + lines.join("");
  }
}

interface Observations {
  /** Number of values in each bucket. The last one has no upper bound. */
  readonly counts: number[];
  sum: number;
}

/** The distribution of durations for each combination of labels. */
export class Histogram {
  readonly #head: string;
  readonly #name: string;
  readonly #observations = new Map<string, Observations>();

  constructor(name: string, help: string) {
    this.#head = headOf("histogram", name, help);
    this.#name = name;
  }

  observe(labels: Labels, seconds: number): void {
    const key = textOf(labels);
    let found = this.#observations.get(key);
    if (found === undefined) {
      found = { counts: Array.from({ length: BOUNDS.length + 1 }, () => 0), sum: 0 };
      this.#observations.set(key, found);
    }
    const bucket = BOUNDS.findIndex((bound) => seconds <= bound);
    const at = bucket === -1 ? BOUNDS.length : bucket;
    found.counts[at] = (found.counts[at] ?? 0) + 1;
    found.sum += seconds;
  }

  toString(): string {
    const parts = [...this.#observations].map(([labels, { counts, sum }]) => {
      let total = 0;
      const buckets = counts.map((count, at) => {
        total += count;
        return `${this.#name}_bucket{${labels},le="${BOUNDS[at] ?? "+Inf"}"} ${total}\n`;
      });
      const end = [
        `${this.#name}_sum{${labels}} ${sum}\n`,
        `${this.#name}_count{${labels}} ${total}\n`,
      ];
      return [...buckets, ...end].join("");
    });
    return this.#head + parts.join("");
  }
}

function headOf(type: string, name: string, help: string): string {
  return `# HELP ${name} ${help}\n# TYPE ${name} ${type}\n`;
}

/** Cache of formatted labels, because formatting takes longer than updating a metric. */
const texts = new WeakMap<Labels, string>();

function textOf(labels: Labels): string {
  let text = texts.get(labels);
  if (text === undefined) {
    text = Object.entries(labels)
      .map(([name, value]) => `${name}="${escaped(value)}"`)
      .join();
    texts.set(labels, text);
  }
  return text;
}

function escaped(value: string): string {
  return value.replaceAll("\\", "\\\\").replaceAll('"', '\\"').replaceAll("\n", "\\n");
}
