/**
 * Loses the answers to some writes, and lets their retries meet a full disk. A client must then neither report a write as rejected nor send
 * it under another number. The faults alone would need a broken connection and a disk that fills up within the same second.
 * The leader submits the calls of modules itself, so these are refused, but keep their answers.
 */

import { decodeSessionCommand } from "../../../src/raft/codec/sessions.ts";
import { rejection } from "../../../src/raft/errors.ts";
import { whenDiskIsFull, type StateMachine } from "../../../src/raft/interfaces/state-machine.ts";
import type { Connection } from "../../../src/raft/interfaces/transport.ts";
import type { ClientHost } from "../../../src/raft/server/server.ts";
import type { MemberPlace } from "../cluster/application.ts";
import type { Scheduler } from "../engine/scheduler.ts";
import { Rng } from "../util/random.ts";

type Host = Pick<ClientHost<never>, "submitEncoded" | "isLeader">;

/** The chances that a first attempt loses its answer, and that a retry is refused. */
const [LOST_PPM, REFUSED_PPM] = [80_000, 500_000];

/** The commands that any leader has received, for each run. */
const RECEIVED = new WeakMap<Scheduler, Set<string>>();

/** The faults of one process. They happen only in runs with quotas, and end with the other faults. */
export class RefusedRetries {
  readonly #place: MemberPlace;
  readonly #machine: Pick<StateMachine, "whenDiskIsFull">;
  readonly #rng: Rng;
  readonly #connections = new WeakMap<object, Connection>();
  #host: Host | undefined;

  constructor(place: MemberPlace, machine: Pick<StateMachine, "whenDiskIsFull">) {
    this.#place = place;
    this.#machine = machine;
    this.#rng = new Rng(place.schedule.seed, `retries ${place.slot} ${place.scheduler.nowUs}`);
  }

  /** `server` serves this connection, and gets the results of its commands. */
  onClient(host: Host, connection: Connection, server: object): void {
    if (!this.#place.schedule.faults.some(({ action }) => action.type === "quota")) return;
    this.#connections.set(server, connection);
    if (this.#host === host) return;
    this.#host = host;
    const submit = host.submitEncoded.bind(host);
    host.submitEncoded = (bytes, handler, id, isChecked) => {
      const fault = host.isLeader ? this.#faultFor(bytes) : undefined;
      if (fault === "refused") {
        this.#place.excuses?.record("quota");
        return handler.failed(id, rejection("RAFT_NO_SPACE", "a disk has no room for new data"));
      }
      submit(bytes, handler, id, isChecked);
      if (fault === "lost") this.#place.clock.soon(() => this.#connections.get(handler)?.close());
    };
  }

  #faultFor(bytes: Uint8Array): "lost" | "refused" | undefined {
    const { schedule, scheduler } = this.#place;
    const command = decodeSessionCommand(bytes);
    if (command?.type !== "command" || scheduler.nowUs >= 1000 * schedule.durationMs) return;
    if (whenDiskIsFull(this.#machine, bytes) !== "refuse") return;
    const received = RECEIVED.getOrInsert(scheduler, new Set());
    const name = `${command.sessionKey} ${command.sessionId} ${command.sequence}`;
    if (received.has(name)) return this.#rng.chance(REFUSED_PPM) ? "refused" : undefined;
    received.add(name);
    return this.#rng.chance(LOST_PPM) ? "lost" : undefined;
  }
}
