/**
 * Records the outcomes of writes, and checks the state of a member against them: each acknowledged write must have been
 * applied exactly once, each write with an unknown outcome at most once, and nothing else may exist.
 */

export type WriteOutcome = "acknowledged" | "unknown" | "rejected";

interface PutRecord {
  readonly value: string;
  readonly outcome: WriteOutcome;
}

/** Tokens are appended in ascending order, each after the outcome of the one before is known. */
interface AppendRecord {
  readonly token: number;
  readonly outcome: WriteOutcome;
}

export class Ledger {
  readonly #puts = new Map<string, PutRecord>();
  readonly #appends = new Map<string, AppendRecord[]>();
  readonly #counts: Record<WriteOutcome, number> = { acknowledged: 0, unknown: 0, rejected: 0 };

  /** Records the only write of this key. */
  put(key: string, value: string, outcome: WriteOutcome): void {
    this.#puts.set(key, { value, outcome });
    this.#counts[outcome] += 1;
  }

  /** Records an append of `tokenText(token)`. Only one writer may append to this key. */
  append(key: string, token: number, outcome: WriteOutcome): void {
    const records = this.#appends.get(key) ?? [];
    records.push({ token, outcome });
    this.#appends.set(key, records);
    this.#counts[outcome] += 1;
  }

  count(outcome: WriteOutcome): number {
    return this.#counts[outcome];
  }

  /** Returns one sentence for each difference between the state of a member and the recorded writes. */
  problemsOf(state: ReadonlyMap<string, string>): readonly string[] {
    const problems: string[] = [];
    for (const [key, { value, outcome }] of this.#puts) {
      const found = state.get(key);
      if (found === undefined && outcome === "acknowledged") {
        problems.push(`${key} is missing although its write was acknowledged`);
      } else if (found !== undefined && outcome === "rejected") {
        problems.push(`${key} exists although its write was rejected`);
      } else if (found !== undefined && found !== value) {
        problems.push(`${key} is ${found}, expected ${value}`);
      }
    }
    for (const [key, records] of this.#appends) {
      problems.push(...problemsOfList(key, records, state.get(key) ?? ""));
    }
    for (const key of state.keys()) {
      if (!this.#puts.has(key) && !this.#appends.has(key))
        problems.push(`${key} exists although no client wrote it`);
    }
    return problems;
  }
}

/** Returns the text that is appended for a token. */
export function tokenText(token: number): string {
  return `${token};`;
}

function problemsOfList(
  key: string,
  records: readonly AppendRecord[],
  text: string,
): readonly string[] {
  const problems: string[] = [];
  const found = text.split(";").slice(0, -1).map(Number);
  const times = new Map<number, number>();
  for (const token of found) times.set(token, (times.get(token) ?? 0) + 1);
  for (const { token, outcome } of records) {
    const count = times.get(token) ?? 0;
    times.delete(token);
    if (count > 1) problems.push(`${key}: ${token} was applied ${count} times`);
    else if (count === 0 && outcome === "acknowledged") {
      problems.push(`${key}: ${token} is missing although its write was acknowledged`);
    } else if (count === 1 && outcome === "rejected") {
      problems.push(`${key}: ${token} exists although its write was rejected`);
    }
  }
  for (const token of times.keys())
    problems.push(`${key}: ${token} exists although no client wrote it`);
  if (found.some((token, at) => token < (found[at - 1] ?? 0))) {
    problems.push(`${key}: a later write comes before an earlier write`);
  }
  return problems;
}
