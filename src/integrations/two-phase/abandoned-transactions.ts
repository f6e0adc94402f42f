/**
 * The recovery of two-phase commit. It commits what the store has decided, and aborts prepared changes whose record is missing. Any number of
 * processes can do this at the same time, also while the coordinator of a transaction is still running.
 */

import { messageOf, RaftError } from "../../raft/errors.ts";
import { twoPhaseChannel } from "../../store/protocol/events.ts";
import type { MonitoringEvents } from "../../raft/util/diagnostics-channels.ts";
import { abortSignal, checkOptions, integer } from "../../raft/util/check-options.ts";
import { format } from "../../raft/util/format.ts";
import type { Rules } from "../../raft/util/check-options.ts";
import { Scope } from "../../raft/util/scope.ts";
import type { ClientLeases } from "../../store/leases/client/leases.ts";
import type { Decided, Records } from "./records.ts";
import type { TwoPhaseParticipant } from "./participant.ts";
import { warningEvery } from "../../raft/util/logging.ts";

/** Options for `recover`. */
export interface RecoverOptions {
  /** Ends the recovery. */
  readonly signal?: AbortSignal | undefined;
  /** Time in milliseconds between two recovery rounds, from 1 up to an hour. The first round starts at once. Default 2000. */
  readonly intervalMs?: number | undefined;
}

const rules: Rules<keyof RecoverOptions> = {
  signal: abortSignal,
  intervalMs: integer(1, 3_600_000),
};

/** Time in milliseconds after which the same warning is logged again. */
const WARN_AGAIN_MS = 600_000;

const ORIGINS = {
  "other-cluster": "another cluster, or this one before it was restored or recovered",
  lost: "this cluster, but its members were started from older copies of their data",
};

type Event = MonitoringEvents["quorate:two-phase"];

/** The participant and the transaction that an event is about. */
type Subject = Pick<Event, "participant" | "id">;

/** One call of `recover`. */
export class Recovery {
  readonly #leases: ClientLeases;
  readonly #records: Records;
  readonly #participants: ReadonlyMap<string, TwoPhaseParticipant>;
  readonly #intervalMs: number;
  readonly #scope: Scope;
  readonly #log: (text: string) => void;

  /** Throws `RAFT_INVALID_OPTION`. */
  constructor(
    leases: ClientLeases,
    records: Records,
    participants: ReadonlyMap<string, TwoPhaseParticipant>,
    options: RecoverOptions,
  ) {
    checkOptions(options, rules);
    this.#leases = leases;
    this.#log = warningEvery(WARN_AGAIN_MS, leases.settings);
    this.#records = records;
    this.#participants = participants;
    this.#intervalMs = options.intervalMs ?? 2000;
    this.#scope = leases.scopeOf({ signal: options.signal });
  }

  /** Runs all recovery tasks until recovery is stopped. Each task has its own loop, so a participant that hangs does not delay other participants (citus#3780). */
  async run(): Promise<void> {
    const tasks = [...this.#participants].flatMap(([name, participant]) => [
      () => this.#commitDecided(name, participant),
      () => this.#abortAbandoned(name, participant),
    ]);
    tasks.push(() => this.#checkDecided());
    await Promise.all(tasks.map((task) => this.#repeat(task)));
    this.#scope.dispose();
  }

  async #repeat(task: () => Promise<void>): Promise<void> {
    while (!this.#scope.hasEnded) {
      await task().catch((error: unknown) => this.#fail({}, "cannot use the store", error));
      await this.#scope.sleep(this.#intervalMs);
    }
  }

  async #commitDecided(name: string, participant: TwoPhaseParticipant): Promise<void> {
    const options = { signal: this.#scope.signal };
    for (const decided of await this.#records.decided(options)) {
      const { id, pending } = decided.decision;
      if (this.#records.isInDoubt(decided)) continue;
      if (!pending.includes(name) || !(await this.#end("commit", name, participant, id))) continue;
      // On a full disk this fails for each record, and must not keep the other changes locked.
      await this.#records
        .confirm(decided, [name], options)
        .catch((error: unknown) => this.#fail({ id }, `cannot update the record of ${id}`, error));
    }
  }

  /**
   * Aborts the prepared changes that have no record. Lists them in the participant, because a `prepare` can arrive after its record is gone (tikv#921).
   * Reads the records after that, so that a transaction that has just begun is not mistaken for an abandoned one.
   */
  async #abortAbandoned(name: string, participant: TwoPhaseParticipant): Promise<void> {
    const options = { signal: this.#scope.signal };
    const prepared = await this.#prepared(name, participant);
    if (prepared === undefined || prepared.length === 0) return;
    const { ids, timeline } = await this.#records.missing(prepared, options);
    if (ids.length === 0) return;
    // Most of these transactions have simply finished in the meantime, and must not be reported.
    const left = new Set(await this.#prepared(name, participant));
    for (const id of ids.filter((each) => left.has(each))) {
      const origin = await this.#records.originOf(id, timeline, options);
      if (origin === undefined) return;
      if (origin === "here") await this.#end("abort", name, participant, id);
      else this.#reportForeign(name, participant, id, ORIGINS[origin]);
    }
  }

  /** Handles the decisions that `#commitDecided` cannot finish. */
  async #checkDecided(): Promise<void> {
    for (const decided of await this.#records.decided({ signal: this.#scope.signal })) {
      const { id, pending } = decided.decision;
      if (this.#records.isInDoubt(decided))
        await this.#examine(decided).catch((error: unknown) =>
          this.#fail({ id }, `cannot update the record of ${id}`, error),
        );
      for (const participant of pending.filter((name) => !this.#participants.has(name))) {
        const text = `cannot commit ${id}, because this process has no participant ${format(participant)}`;
        this.#warn(
          "unknown-participant",
          { participant, id },
          `${text}: run recover in one that has it`,
        );
      }
    }
  }

  /**
   * Adopts a decision of a former cluster if the change is still prepared in all participants or in none. Otherwise warns, because only an
   * operator can tell how the transaction ended.
   */
  async #examine(decided: Decided): Promise<void> {
    const { id, participants } = decided.decision;
    const holders: (readonly [string, TwoPhaseParticipant])[] = [];
    for (const name of participants) {
      const participant = this.#participants.get(name);
      const ids = participant && (await this.#prepared(name, participant));
      if (participant === undefined || ids === undefined) return;
      if (ids.includes(id)) holders.push([name, participant]);
    }
    const options = { signal: this.#scope.signal };
    if (holders.length === 0 || holders.length === participants.length)
      return this.#records.adopt(decided, options);
    // Another process may have adopted it meanwhile.
    const current = await this.#records.decided(options);
    if (!current.some(({ index }) => index === decided.index)) return;
    for (const [name, participant] of holders)
      this.#reportForeign(name, participant, id, ORIGINS["other-cluster"]);
  }

  #reportForeign(name: string, participant: TwoPhaseParticipant, id: string, origin: string): void {
    const commands =
      participant.manualCommands?.(id) ??
      `participant.commit("${id}") or participant.abort("${id}")`;
    const text =
      `leaves ${id} prepared in the participant ${format(name)}, because its decision is not known. It was begun in ${origin}. ` +
      `If no cluster will finish it, commit it if another participant has committed it, and otherwise abort it in all participants: ${commands}`;
    this.#warn("foreign", { participant: name, id }, text);
  }

  /** Returns the prepared ids with this name, or `undefined` if the participant fails. */
  async #prepared(
    name: string,
    participant: TwoPhaseParticipant,
  ): Promise<readonly string[] | undefined> {
    try {
      const ids = await this.#call((signal) => participant.prepared(signal));
      return ids.filter((id) => this.#records.hasName(id));
    } catch (error) {
      this.#fail(
        { participant: name },
        `cannot list the changes in the participant ${format(name)}`,
        error,
      );
      return undefined;
    }
  }

  /** Commits or aborts a change in a participant. Returns whether the participant has confirmed this. */
  async #end(
    end: "commit" | "abort",
    name: string,
    participant: TwoPhaseParticipant,
    id: string,
  ): Promise<boolean> {
    const what = `${id} in the participant ${format(name)}`;
    try {
      await this.#call((signal) => participant[end](id, signal));
    } catch (error) {
      this.#fail({ participant: name, id }, `cannot ${end} ${what}`, error);
      return false;
    }
    const type = end === "commit" ? "committed" : "aborted";
    this.#publish(type, { participant: name, id }, `has ${type} ${what}`);
    return true;
  }

  /** Calls a participant with the time limit of the client. */
  async #call<Value>(call: (signal: AbortSignal) => Promise<Value>): Promise<Value> {
    const { clock, timeoutMs } = this.#leases.settings;
    this.#scope.signal.throwIfAborted();
    const late = () => new RaftError("RAFT_TIMEOUT", `no answer within ${timeoutMs} ms`);
    using scope = new Scope(clock, this.#scope.signal).endAfter(timeoutMs, late);
    return await scope.race(Promise.resolve(call(scope.signal)));
  }

  #fail(subject: Subject, text: string, error: unknown): void {
    if (!this.#scope.hasEnded)
      this.#warn("failed", { ...subject, error }, `${text}: ${messageOf(error)}`);
  }

  #warn(type: Event["type"], subject: Subject & Pick<Event, "error">, text: string): void {
    this.#log(this.#publish(type, subject, text));
  }

  /** Publishes an event on the diagnostics channel, and returns its message. */
  #publish(type: Event["type"], subject: Subject, text: string): string {
    const { name } = this.#records;
    const message = `the recovery of ${format(name)} ${text}`;
    twoPhaseChannel.publish({ type, name, ...subject, message });
    return message;
  }
}
