/**
 * Carries out `plan.ts` on the leader. It lets starting instances pass, activates the next release as soon as one of its instances
 * has a vote, and hands over if its own code is not active.
 */

import { rejection, type RaftError } from "../../../raft/errors.ts";
import type { ExtendedCluster, LedMember } from "../../../raft/interfaces/hooks/announcer.ts";
import { Notifier, type Wait } from "../../../raft/interfaces/waiting.ts";
import type { StoreCommand } from "../../protocol/commands.ts";
import { attempt } from "../../modules/protocol/error-fields.ts";
import { isComplete, isSameIndex, labelOf, prefixOf } from "../../modules/protocol/indexes.ts";
import { notYet, type NotYet } from "../../modules/protocol/module-calls.ts";
import { callName, hasRowsOf, newMigrationsIn, tableName } from "../protocol.ts";
import type { AnswerOfReleases, Release, ReleaseInfo } from "../protocol.ts";
import type { GetAnswer } from "../../protocol/results.ts";
import { inspectRow, passedBy } from "../../modules/protocol/rows.ts";
import { prefixIn } from "../../protocol/values.ts";
import { indexIn, type Index } from "../../modules/state/indexes.ts";
import { gistOf } from "../../util/findings.ts";
import { RESTORE_GAP } from "../../jobs/member/warnings.ts";
import type { StoreMachine } from "../../member/state-machine.ts";
import { findingsFor } from "./admission.ts";
import { tablesOf, type Report } from "./check.ts";
import { announcementIn, type Announcement, type OwnRelease, type Verdict } from "./own-release.ts";
import { splitIn, standsFor, successorsIn, type Instance } from "./plan.ts";
import { readingOf } from "./samples.ts";
import type { Pass } from "../state/releases.ts";

/** Time in milliseconds for which the call of a new command, or the decision of an operator, counts. */
const WISH_MS = 10_000;

/** Time in milliseconds after which a release whose instances cannot take over the leadership is replaced. */
const STUCK_MS = 8000;

/** An instance as this leader knows it. */
export interface KnownInstance extends Instance {
  readonly member: LedMember;
  readonly announced: Announcement | undefined;
  readonly report: Report | undefined;
  /** Whether it has passed its check, but has not said ready yet. */
  readonly mayPass: boolean;
  /** The last cluster time at which it was not unreachable. */
  readonly heardAt: number;
}

export class Rollout {
  readonly own: OwnRelease;
  /** The instances at the last call of `commandDue`. `undefined` before the first call of a leadership. */
  instances: readonly KnownInstance[] | undefined;
  readonly #state: Pick<StoreMachine, "releases" | "indexes" | "query">;
  readonly #tables: ReturnType<typeof tablesOf>;
  readonly #notifier = new Notifier();
  /** The state at the time of `instances`. Waiting queries only look at this, so that they need no other wake-up. */
  #seen: {
    readonly active?: Release | undefined;
    readonly indexes: readonly Index[];
    readonly passes: readonly Pass[];
  } = {
    passes: [],
    indexes: [],
  };
  /** The last result of `splitIn`, so that it is logged once. */
  #split: string | undefined;
  #ledSince = 0;
  #term = 0;
  #time = 0;
  /** The last cluster time at which this leader could run commands, or had just been elected. */
  #servedAt = 0;
  /** When each command was last called that only other releases have. */
  readonly #calledAt = new Map<string, number>();
  #promoted: { readonly id: string; readonly time: number } | undefined;
  /** The gists of the findings that an operator has accepted, for each start of a member. */
  #accepted: ReadonlyMap<string, readonly string[]> = new Map();
  #inspected = { until: 0, rows: new Map<string, boolean>() };
  readonly #readings = new WeakMap<Announcement, Verdict["readings"]>();

  constructor(own: OwnRelease, state: Pick<StoreMachine, "releases" | "indexes" | "query">) {
    this.own = own;
    this.#tables = tablesOf(own.modules);
    this.#state = state;
  }

  get record() {
    return this.#state.releases.record;
  }

  /** Whether this member may run commands. */
  get isActive(): boolean {
    return this.own.isReady && this.own.release?.id === this.record.active?.id;
  }

  /** Returns the outcome of a call that must wait for a leader with the active release. */
  get waiting(): NotYet {
    const why = this.own.waitingFor ?? `it ${this.describe() ?? "is starting"}`;
    return notYet("leader", `the leader cannot run the call, because ${why}`);
  }

  /** Records the call of a command that the active release lacks. Returns an error if waiting is pointless. */
  onUnknownCommand(call: StoreCommand<"call" | "finish-call">): NotYet | RaftError {
    const [name, { active }] = [callName(call), this.record];
    const other = this.instances?.find(({ release }) => release?.commands.includes(name))?.release;
    const label = `${call.module}.${call.name}`;
    if (other === undefined) {
      const text = `no instance has the command ${label}: deploy code that has it in the option modules of the members`;
      // The member of the caller may not have announced itself yet.
      const mayCome = call.isUntyped !== true && (active ?? this.instances?.[0]) !== undefined;
      return mayCome || !this.instances
        ? notYet("release", text)
        : rejection("RAFT_INVALID_COMMAND", text);
    }
    this.#calledAt.set(name, this.#time);
    const text = `${label} belongs to the release ${other.id}, but ${active?.id ?? "none"} is active`;
    return notYet("release", `${text}: go on with the rollout, or see "quorate release"`);
  }

  onDecision({ action, id, findings: seen }: StoreCommand<"steer-release">): void {
    if (action === "promote") this.#promoted = { id, time: this.#time };
    else {
      const held = this.instances?.filter((each) => each.release?.id === id && !each.isReady) ?? [];
      this.#accepted = new Map(
        held.map(({ member, announced, findings }) => {
          const start = `${member.id} ${announced?.run}`;
          const gists = findings
            .map(gistOf)
            .filter((each) => seen?.map(gistOf).includes(each) ?? true);
          return [start, [...(this.#accepted.get(start) ?? []), ...gists]];
        }),
      );
    }
  }

  /** Must be called when this member no longer leads. */
  onStepDown(): void {
    this.instances = undefined;
    this.#notifier.notify("");
  }

  /** Describes the own release for an operator, unless it is active. */
  describe(): string | undefined {
    const [own, active] = [this.own.release?.id, this.record.active?.id];
    if (own === active || active === undefined) return undefined;
    return `has ${own ? `the release ${own}` : "no modules"}, while ${active} is active`;
  }

  /** Returns the command that activates another release, or that names this leader, if one is due. */
  commandDue({ term, time, members, logger, callSoon }: ExtendedCluster): StoreCommand | undefined {
    if (members === undefined) return undefined;
    if (term !== this.#term) this.#ledSince = time;
    if (term !== this.#term || this.isActive) this.#servedAt = time;
    // A member applies old promotions again, for example after a restart. So only those of the present term count.
    if (term !== this.#term) this.#promoted = undefined;
    [this.#term, this.#time] = [term, time];
    for (const [name, at] of this.#calledAt)
      if (time > at + WISH_MS || this.record.active?.commands.includes(name))
        this.#calledAt.delete(name);
    const known = members.all.flatMap((each) => this.#instanceOf(each));
    const instances = (this.instances = known.map((each) => this.#judge(each, known)));
    const split = splitIn(instances);
    if (split !== undefined && split !== this.#split) logger?.warn(split);
    this.#split = split;
    this.#seen = {
      active: this.record.active,
      indexes: this.#state.indexes.all,
      passes: this.#state.releases.passes,
    };
    this.#notifier.notify("");
    const successors = successorsIn({
      ...this.record,
      time,
      instances,
      called: [...this.#calledAt.keys()],
      promoted:
        this.#promoted && time <= this.#promoted.time + WISH_MS ? this.#promoted.id : undefined,
      isStuck: time > this.#servedAt + STUCK_MS,
    });
    const { active } = this.record;
    const membersWith = (wanted: Release | undefined): LedMember[] =>
      instances.flatMap(({ member, release, isReady }) =>
        isReady && release?.id === wanted?.id ? member : [],
      );
    members.advise({
      needed: membersWith(successors[0]?.release ?? active),
      held: instances.flatMap(({ member, findings }) => (findings.length > 0 ? member : [])),
    });
    const next = successors.find(({ release }) =>
      membersWith(release).some((each) => each.canLead),
    );
    if (next !== undefined) {
      logger?.info(`the release ${next.release.id} becomes active, because ${next.why}`);
      this.#servedAt = time;
      callSoon?.();
      return { ...this.beginning(next.release), isLost: next.isLost };
    }
    const nextLeader = this.isActive ? undefined : members.handOver(membersWith(active));
    if (nextLeader !== undefined)
      logger?.info(
        `hands over to ${nextLeader}, because this member ${this.describe() ?? "is not ready"}`,
      );
    if (!this.isActive || active === undefined) return undefined;
    const schemas = this.#newSummaries(instances);
    if (this.record.term === term && schemas === undefined) return undefined;
    // Waits until the cluster time has advanced. This command can carry a new wall-time stamp, which dates all commands from its cluster time
    // on. Cluster time stands still during an outage, so the last commands before the outage would get dates after it.
    if (time === this.#ledSince) return undefined;
    callSoon?.();
    return { type: "take-over", term, ...(schemas && { schemas }) };
  }

  /** Returns the schema summaries if they have changed. Uses the newest instance, whose check has seen the most rows written by older code. */
  #newSummaries(instances: readonly KnownInstance[]): Report["schemas"] | undefined {
    const { active, schemas: former = [] } = this.record;
    const own = instances
      .filter((each) => each.isReady && !each.isUnreachable && each.release?.id === active?.id)
      .toSorted((a, b) => (b.announced?.run ?? 0) - (a.announced?.run ?? 0))[0]?.report?.schemas;
    const others = former.filter(({ prefix }) => !this.#tables.has(prefix));
    const all = own && [...others, ...own];
    return JSON.stringify(all) === JSON.stringify(former) ? undefined : all;
  }

  /** Returns the command that activates a release now. */
  beginning(release: Release): StoreCommand<"begin-release"> {
    const {
      releases,
      indexes: { all },
    } = this.#state;
    const indexes = release.indexes.map((index) => {
      const awaitsMigration =
        !hasRowsOf(release, index, this.record) ||
        (releases.isMigrating(prefixOf(index)) && indexIn(all, index)?.awaitsMigration !== false);
      return { ...index, isEnforced: true, awaitsMigration };
    });
    // Indexes that this release lacks must also wait for its migrations, because clients can still read them.
    const migrated = newMigrationsIn(release, this.record.begun).map(({ prefix }) => prefix);
    for (const index of all)
      if (index.state !== "dropping" && migrated.includes(prefixOf(index)))
        if (!release.indexes.some((each) => isSameIndex(each, index)))
          indexes.push({ ...index, isEnforced: false, awaitsMigration: true });
    return { type: "begin-release", release, indexes, after: this.record.active?.id };
  }

  /** Answers the query `releases`. */
  answer(waitFor: string | undefined): AnswerOfReleases | Wait {
    const [{ instances }, { active }] = [this, this.record];
    if (instances === undefined || (waitFor !== undefined && !this.#hasArrived(instances, waitFor)))
      return this.#notifier.wait("");
    const all = [active, ...instances.map(({ release }) => release)].filter(
      (each) => each !== undefined,
    );
    const releases = [...new Map(all.map((each) => [each.id, each])).values()].map(
      (release): ReleaseInfo => ({
        id: release.id,
        isActive: release.id === active?.id,
        modules: release.modules,
        changes: changesBetween(active ?? release, release),
        instances: instances
          .filter((each) => each.release?.id === release.id)
          .map((each) => ({ id: each.member.name, state: stateOf(each), findings: each.findings })),
      }),
    );
    return { type: "releases", releases };
  }

  #hasArrived(instances: readonly KnownInstance[], name: string): boolean {
    const { active, indexes, passes } = this.#seen;
    const running = passes.filter(({ state }) => state === "running");
    const meant = instances.filter((each) =>
      name ? each.member.name === name : !each.isUnreachable,
    );
    return meant.every(
      ({ release, isReady }) =>
        isReady &&
        release !== undefined &&
        active !== undefined &&
        standsFor(active, release) &&
        !release.tables.some(({ prefix }) => running.some((each) => each.prefix === prefix)) &&
        release.indexes.every((each) => isComplete(indexIn(indexes, each))),
    );
  }

  /** Returns a member as an instance, unless it has no modules. */
  #instanceOf(member: LedMember): KnownInstance | [] {
    const { announcement: text, isUnreachable } = member;
    const former = this.instances?.find((each) => each.member.announcement === text);
    const announced = text === undefined ? undefined : (former?.announced ?? announcementIn(text));
    const { release, report, isReady = false } = announced ?? {};
    if (announced !== undefined && release === undefined) return [];
    const heardAt = isUnreachable
      ? (this.instances?.find((each) => each.member.id === member.id)?.heardAt ?? 0)
      : this.#time;
    return {
      member,
      heardAt,
      announced,
      release,
      report,
      isReady,
      isUnreachable,
      findings: [],
      mayPass: false,
    };
  }

  /** Tells a starting instance whether it may say ready, as soon as that is decided. */
  #judge(instance: KnownInstance, all: readonly KnownInstance[]): KnownInstance {
    const { member, announced, release, isReady, isUnreachable } = instance;
    if (announced === undefined || release === undefined || isReady || isUnreachable)
      return instance;
    const { record } = this;
    const indexes = this.#state.indexes.all;
    const findings = findingsFor(release, announced.report, {
      ...record,
      instances: all,
      indexes,
      accepted: this.#accepted.get(`${member.id} ${announced.run}`) ?? [],
      isRestored: (record.term ?? 0) + RESTORE_GAP < this.#term,
      isInvalidRow: this.#isInvalidRow,
    });
    const mayPass = findings?.length === 0;
    // The instance passes only when its indexes are enforced, so that even its first write is checked against them.
    const isGuarded = release.indexes.every(
      (each) => indexIn(indexes, each)?.isEnforced || !hasRowsOf(release, each, record),
    );
    const verdict: Verdict = {
      run: announced.run,
      findings: mayPass && !isGuarded ? undefined : findings,
      schemas: [...this.#tables.values()].flatMap(({ prefix, parse }) => (parse ? prefix : [])),
      readings: this.#readingsFor(announced, all),
    };
    member.answer(JSON.stringify(verdict));
    return { ...instance, findings: findings ?? [], mayPass };
  }

  /** Answers the questions of a starting instance, unless this leader is about to hand over to the code that serves. */
  #readingsFor(announced: Announcement, all: readonly KnownInstance[]): Verdict["readings"] {
    const [{ questions }, known] = [announced, this.#readings.get(announced)];
    if (questions === undefined || known !== undefined) return known;
    const canServe = ({ isReady, release, member }: KnownInstance): boolean =>
      isReady && member.canLead && release?.id === this.record.active?.id;
    if (!this.isActive && all.some(canServe)) return undefined;
    const rows = questions.rows.flatMap((each) => {
      const table = this.own.isReady && this.#tables.get(prefixIn(each.key));
      return (table && attempt(() => readingOf(table, each))) || [];
    });
    return this.#readings.set(announced, { round: questions.round, rows }).get(announced);
  }

  /** Reads a row with the own code. The results stay for a second, because a held instance is judged at each heartbeat. */
  readonly #isInvalidRow = (key: string): boolean => {
    if (this.#time > this.#inspected.until)
      this.#inspected = { until: this.#time + 1000, rows: new Map() };
    const { rows } = this.#inspected;
    if (!this.own.isReady || rows.has(key)) return rows.get(key) === true;
    const found = attempt(() => (this.#state.query({ type: "get", key }) as GetAnswer).found);
    const table = this.#tables.get(prefixIn(key));
    if (found === undefined || table === undefined) return false;
    const passed = passedBy(this.record.begun, table.prefix, found.modifiedIndex);
    const { problem } = inspectRow(table, key.slice(table.prefix.length), found.value, passed);
    rows.set(key, problem !== undefined);
    return problem !== undefined;
  };
}

function stateOf({ isUnreachable, isReady, findings }: KnownInstance) {
  if (isUnreachable || isReady) return isUnreachable ? "unreachable" : "ready";
  return findings.length > 0 ? "held" : "starting";
}

function changesBetween(before: Release, after: Release): readonly string[] {
  const [former, next] = [partsOf(before), partsOf(after)];
  return [
    ...[...next].filter((part) => !former.has(part)).map((part) => `adds the ${part}`),
    ...[...former].filter((part) => !next.has(part)).map((part) => `lacks the ${part}`),
  ];
}

function partsOf({ commands, queries, tables, indexes }: Release): ReadonlySet<string> {
  return new Set([
    ...commands.map((name) => `command ${name.replace("/", ".")}`),
    ...queries.map((name) => `query ${name.replace("/", ".")}`),
    ...tables.flatMap(({ prefix, migrations }) => [
      `table ${tableName(prefix)}`,
      ...migrations.map((name) => `migration "${name}" of ${tableName(prefix)}`),
    ]),
    ...indexes.map(
      (each) =>
        `${each.kind.replace("unique", "$& index")} ${labelOf(each)} (${each.fields.join(", ")})`,
    ),
  ]);
}
