/** Processes that change two fake participants with two-phase commit, and their cluster. Time is simulated. */

import assert from "node:assert/strict";
import { onTestFinished } from "vitest";
import type { Logger } from "../../../src/raft/interfaces/logger.ts";
import type { Client } from "../../../src/store/client/client.ts";
import type { TwoPhase, TwoPhaseTransaction } from "../../../src/integrations/two-phase/index.ts";
import { onEvent } from "../../../src/store/metrics/index.ts";
import type { MonitoringEvents } from "../../../src/raft/util/diagnostics-channels.ts";
import type { ManualClock } from "../../support/manual-clock.ts";
import { FakeParticipant } from "../../store/support/fake-participant.ts";
import { World } from "../../store/support/world.ts";
import { twoPhase } from "../../../src/integrations/two-phase/index.ts";

export type Participants = { readonly a: FakeParticipant; readonly b: FakeParticipant };

/** Adds a row to both participants, and counts it in the store. */
export async function order(tx: TwoPhaseTransaction<Participants>): Promise<void> {
  await tx.prepare("a", (rows) => rows.push("row"));
  await tx.prepare("b", (rows) => rows.push("row"));
  tx.increment("orders");
}

export function loggerFor(lines: string[]): Logger {
  const log = (line: string): void => void lines.push(line);
  return { info: log, warn: log, error: log };
}

export const EVERYWHERE = { a: ["row"], b: ["row"], orders: 1, prepared: 0, records: 0 };
export const NOWHERE = { a: [], b: [], orders: 0, prepared: 0, records: 0 };

export class Shop {
  readonly world: World;
  readonly clock: ManualClock;
  readonly a = new FakeParticipant();
  readonly b = new FakeParticipant();
  readonly events: MonitoringEvents["quorate:two-phase"][] = [];
  readonly warnings: string[] = [];

  private constructor(world: World) {
    this.world = world;
    this.clock = world.cluster.clock;
  }

  static async start(): Promise<Shop> {
    const shop = new Shop(await World.start());
    onTestFinished(onEvent("quorate:two-phase", (event) => void shop.events.push(event)));
    onTestFinished(async () => assert.equal(await shop.world.stop(), 0, "timers are left"));
    return shop;
  }

  process(): { readonly client: Client; readonly orders: TwoPhase<Participants> } {
    const logger = loggerFor(this.warnings);
    const client = this.world.client("n1", { endpoints: ["n1:1", "n2:1", "n3:1"], logger });
    return { client, orders: twoPhase(client, "orders", { a: this.a, b: this.b }) };
  }

  /** Runs recovery in a new process for a while. */
  async recover(ms: number): Promise<void> {
    const stop = new AbortController();
    const recovery = this.process().orders.recover({ signal: stop.signal });
    await this.clock.advance(ms);
    stop.abort();
    await this.clock.settle(recovery);
  }

  /** Returns the error of a call. */
  failure(call: Promise<unknown>): Promise<unknown> {
    return this.clock.settle(
      call.then(
        () => "no error",
        (error: unknown) => error,
      ),
    );
  }

  async state(): Promise<object> {
    const { entries } = await this.clock.settle(this.process().client.range());
    return {
      a: this.a.rows,
      b: this.b.rows,
      orders: entries.find(({ key }) => key === "orders")?.value ?? 0,
      prepared: this.a.changes.size + this.b.changes.size,
      records: entries.filter(({ key }) => key.startsWith("_two-phase/")).length,
    };
  }
}
