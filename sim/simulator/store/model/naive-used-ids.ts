/** A simple model of the ids that queues remember: one array, the oldest first. */

import type { FinishedState, QueueSettings } from "../../../../src/store/jobs/protocol/jobs.ts";
import type { NaiveBudget } from "./naive-budget.ts";

type Queue = { readonly name: string; readonly settings: QueueSettings };
type Named = { readonly queue: string; readonly id: string };

/** A job that has finished. `firstData` is only set if it differs from `data`. */
interface Used extends Named {
  readonly state: FinishedState;
  readonly time: number;
  readonly topic: string | undefined;
  readonly data: string;
  readonly firstData: string | undefined;
  /** Set if the id was freed early. Its deletion still costs a part of the budget. */
  readonly freedBy?: "deletion" | "removal";
}

export class NaiveUsedIds {
  /** Whether the format version is high enough. */
  isActive = false;
  all: readonly Used[] = [];

  add(used: Used): void {
    if (!this.isActive) return;
    this.delete(used);
    this.all = [...this.all, used];
  }

  find({ queue, id }: Named): Used | undefined {
    return this.all.find((each) => each.queue === queue && each.id === id && !each.freedBy);
  }

  delete(job: Named): boolean {
    const found = this.find(job);
    this.all = this.all.map((each) => (each === found ? { ...each, freedBy: "deletion" } : each));
    return found !== undefined;
  }

  clear(queue: string): void {
    this.all = this.all.map((each) =>
      each.queue === queue ? { ...each, freedBy: "removal" } : each,
    );
  }

  deleteDue(queues: readonly Queue[], budget: NaiveBudget, now: number): void {
    const endOf = ({ queue, time, freedBy }: Used): number => {
      const keepMs = queues.find(({ name }) => name === queue)?.settings.keepMs;
      if (freedBy === "removal" || keepMs === undefined) return 1;
      const step = Math.ceil(keepMs / 10);
      return Math.max(
        Math.ceil(time / 10_000 + 1) * 10_000,
        Math.ceil((time + keepMs) / step) * step,
      );
    };
    const byQueue = Map.groupBy(
      this.all.filter((each) => endOf(each) <= now),
      ({ queue }) => queue,
    );
    const due = Array.from(byQueue, ([id, own]) => ({
      id,
      own,
      time: Math.min(...own.map(endOf)),
    }));
    budget.work("ids", due, ({ own }, left) => {
      const deleted = own.slice(0, left);
      this.all = this.all.filter((each) => !deleted.includes(each));
      return deleted.length;
    });
  }
}
