/** Lets the page of `quorate start` kill, pause, cut off and restart the members, and gives it something to show. */

import { setTimeout as delay } from "node:timers/promises";
import type { Control, CounterState, MemberAction, Demo } from "../../dashboard/state.ts";
import { isRaftError } from "../../../raft/errors.ts";
import { systemClock } from "../../../raft/index.ts";
import { connect, defineQueue, workflow, type Client } from "../../../index.ts";
import type { LocalCluster } from "./cluster.ts";
import { CAN_PAUSE } from "../../../raft/util/platform.ts";

/** The actions that are possible in each state, and the state after them. */
const NEXT: Readonly<Record<Control, Partial<Record<MemberAction, Control>>>> = {
  running: { kill: "killed", restart: "running", pause: "paused", "cut-off": "cut-off" },
  killed: { start: "running" },
  paused: { resume: "running", kill: "killed" },
  "cut-off": { reconnect: "running", kill: "killed" },
  ended: {},
};

export class LocalDemo implements Demo {
  readonly #cluster: LocalCluster;
  readonly #controls: Map<string, Control>;
  readonly #counter: DemoCounter;
  /** The functions that resolve the pending calls of `started`, by member id. */
  readonly #starts = new Map<string, () => void>();
  #shop: Client | undefined;
  #isClosed = false;

  constructor(cluster: LocalCluster) {
    this.#cluster = cluster;
    this.#controls = new Map(cluster.ids.map((id) => [id, "running"]));
    this.#counter = new DemoCounter(cluster.endpoints);
  }

  get controls(): ReadonlyMap<string, Control> {
    return this.#controls;
  }

  get counter(): CounterState | undefined {
    return this.#counter.state;
  }

  act(id: string, action: MemberAction): boolean {
    const next = NEXT[this.#controls.get(id) ?? "ended"][action];
    if (next === undefined || (next === "paused" && !CAN_PAUSE)) return false;
    this.#controls.set(id, next);
    const member = this.#cluster.member(id);
    switch (action) {
      case "kill":
        void member.kill();
        break;
      case "start":
        this.#starts.get(id)?.();
        break;
      case "restart":
        void member.stop();
        break;
      case "pause":
        member.pause();
        break;
      case "resume":
        member.resume();
        break;
      case "cut-off":
      case "reconnect":
        member.connectPeers(action === "reconnect");
        break;
    }
    return true;
  }

  onPages(arePagesOpen: boolean): void {
    // The page is still served while the members stop.
    if (this.#isClosed) return;
    this.#counter.setRunning(arePagesOpen);
    if (arePagesOpen) this.#shop ??= openShop(this.#cluster.endpoints);
  }

  /** Whether the user has killed this member, so that it must not be restarted yet. */
  isKilled(id: string): boolean {
    return this.#controls.get(id) === "killed";
  }

  /** Resolves when the user starts a killed member, or when `signal` aborts. */
  async started(id: string, signal: AbortSignal): Promise<void> {
    await new Promise<void>((resolve) => {
      this.#starts.set(id, resolve);
      signal.addEventListener("abort", () => resolve(), { once: true });
    });
    this.#starts.delete(id);
  }

  /** Records that a member's process has ended. `isFinal` means that it will not be restarted. */
  onExit(id: string, isFinal: boolean): void {
    if (isFinal) this.#controls.set(id, "ended");
    // A new process is neither paused nor cut off.
    else if (!this.isKilled(id)) this.#controls.set(id, "running");
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await Promise.all([this.#counter.close(), this.#shop?.close()]);
  }
}

const ORDER_INTERVAL_MS = 10_000;

/** Runs a workflow, a job and a lock until the returned client is closed. An order waits a minute for a signal from the page. */
function openShop(endpoints: readonly string[]): Client {
  const db = connect({ endpoints });
  const orders = db.queue(defineQueue<string, string, { approved: unknown }>("demo-orders"));
  const mails = db.queue(defineQueue<string>("demo-mails"));
  const order = workflow<string, string, { approved: unknown }>(async (item, flow) => {
    await flow.step("reserve", () => `one ${item}`);
    const approval = await flow.receive("approved", { timeoutMs: 60_000 });
    if (approval === undefined) return "not approved in time";
    return await flow.step("ship", () => "shipped");
  });
  const dispatch = async (): Promise<void> => {
    for (;;) {
      const failure = await db
        .lock("demo/dispatcher")
        .run(async ({ signal }) => {
          await Promise.all([orders.enqueue("book"), mails.enqueue("Thank you for your order.")]);
          await delay(ORDER_INTERVAL_MS, undefined, { signal });
        })
        .catch((error: unknown) => error);
      if (isRaftError(failure, "RAFT_STOPPED")) return;
      // The user may have stopped a majority.
      if (failure !== undefined) await delay(1000, undefined, { ref: false });
    }
  };
  const sending = mails.work(({ signal }) => delay(3000, "sent", { signal }));
  void Promise.allSettled([orders.work(order), sending, dispatch()]);
  return db;
}

// Increments a counter while a page of `quorate start` is open, and compares each result with the acknowledged increments before it. So it
// notices a write that was lost or applied twice, whatever the user does to the members.

const KEY = "demo/counter";

/** Pause in milliseconds between two increments. Each increment causes a disk write on every member. */
const INTERVAL_MS = 50;

/** Timeout of one increment. It is long because the user may keep a majority of the members down for a long time. */
const TIMEOUT_MS = 24 * 60 * 60_000;

export class DemoCounter {
  readonly #client: Client;
  readonly #closing = new AbortController();
  #isRunning = false;
  #loop: Promise<void> | undefined;
  /** The last acknowledged value, unless the outcome of a later increment is unknown. */
  #last: number | undefined;
  #value: number | undefined;
  #missing = 0;
  #repeated = 0;
  #acknowledgedAt = 0;
  #longestMs = 0;

  constructor(endpoints: readonly string[]) {
    // The retries are short, so that the measured waits are those of the cluster.
    this.#client = connect({ endpoints, timeoutMs: TIMEOUT_MS, retryMaxMs: 50 });
  }

  /** The state of the counter, or `undefined` until the first increment is acknowledged. */
  get state(): CounterState | undefined {
    if (this.#value === undefined) return undefined;
    return {
      key: KEY,
      value: this.#value,
      missing: this.#missing,
      repeated: this.#repeated,
      waitsMs: this.#isRunning ? systemClock.now() - this.#acknowledgedAt : 0,
      longestMs: this.#longestMs,
    };
  }

  /** Starts the increments, or ends them after the present one. */
  setRunning(isRunning: boolean): void {
    this.#isRunning = isRunning;
    if (isRunning) this.#loop ??= this.#run().finally(() => (this.#loop = undefined));
  }

  async close(): Promise<void> {
    this.#isRunning = false;
    this.#closing.abort();
    await this.#loop;
    await this.#client.close();
  }

  async #run(): Promise<void> {
    const { signal } = this.#closing;
    this.#acknowledgedAt = systemClock.now();
    // While no page was open, anything may have written the key.
    this.#last = undefined;
    while (this.#isRunning) {
      try {
        const { value } = await this.#client.increment(KEY, 1, { signal });
        this.#onValue(value);
      } catch {
        // The increment may have been applied, so the next value proves nothing.
        this.#last = undefined;
      }
      await delay(INTERVAL_MS, undefined, { signal }).catch(() => undefined);
    }
  }

  #onValue(value: number): void {
    const now = systemClock.now();
    this.#longestMs = Math.max(this.#longestMs, now - this.#acknowledgedAt);
    this.#acknowledgedAt = now;
    if (this.#last !== undefined) {
      const surplus = value - this.#last - 1;
      this.#missing += Math.max(0, -surplus);
      this.#repeated += Math.max(0, surplus);
    }
    this.#last = value;
    this.#value = value;
  }
}
