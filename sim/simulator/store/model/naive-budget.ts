/** A simple model of the budget for things that are due. */

interface Timed {
  readonly time: number;
  readonly id: string;
}

export function byTime(left: Timed, right: Timed): number {
  return left.time - right.time || (left.id < right.id ? -1 : 1);
}

export class NaiveBudget {
  /** The limit of the last tick, if it had one. */
  limit: number | undefined;
  /** The last moment with a known wall time while jobs are overdue. */
  jobsUntil: readonly [time: number, wallTime: number] | undefined;
  /** The leases that have run out, but have not ended yet. */
  overdueLeases: readonly number[] = [];
  usualLimit: number = Infinity;
  spent: Readonly<Record<string, number>> = {};

  get isAnyBehind(): boolean {
    return Object.keys(this.spent).some((chore) => this.isBehind(chore));
  }

  isBehind(chore: string): boolean {
    return this.leftFor(chore) <= 0;
  }

  /** Ends things in order of time and id, as far as the budget lasts. `end` returns the cost. */
  work<Due extends Timed>(
    chore: string,
    due: readonly Due[],
    end: (each: Due, left: number) => number | void,
  ): void {
    for (const each of due.toSorted(byTime)) {
      if (this.isBehind(chore)) return;
      const cost = end(each, this.leftFor(chore)) || 1;
      this.spent = { ...this.spent, [chore]: (this.spent[chore] ?? 0) + cost };
    }
  }

  leftFor(chore: string): number {
    return (this.limit ?? this.usualLimit) - (this.spent[chore] ?? 0);
  }
}
