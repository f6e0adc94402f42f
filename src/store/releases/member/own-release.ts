/** The release of this member. The member checks it against its data, announces the result to each leader, and says ready only after a leader has let it pass. */

import { privateText } from "../../../raft/util/logging.ts";
import { anyText, arrayOf, fields, natural, type Accepted } from "../../../raft/codec/rules.ts";
import { isRaftError, messageOf } from "../../../raft/errors.ts";
import type { Clock } from "../../../raft/interfaces/clock.ts";
import type { Logger } from "../../../raft/interfaces/logger.ts";
import type { Announcer, AnnouncingMember } from "../../../raft/interfaces/hooks/announcer.ts";
import { optional, throwIfInvalid, trueOrFalse } from "../../../raft/util/check-options.ts";
import type { Rule } from "../../../raft/util/check-options.ts";
import { attempt } from "../../modules/protocol/error-fields.ts";
import type { Module } from "../../modules/protocol/define-module.ts";
import { RELEASE_KEY, releaseOf, releaseRule } from "../protocol.ts";
import type { Release, ReleaseRecord } from "../protocol.ts";
import type { GetAnswer, RangeAnswer } from "../../protocol/results.ts";
import { endOfPrefix } from "../../protocol/values.ts";
import type { Releases } from "../state/releases.ts";
import { Check, describeFinding, reportRule, type Report } from "./check.ts";
import { KeptIndexes } from "./kept-indexes.ts";
import { questionRule, readingRule, type Question, type Reading } from "./samples.ts";
import { restAfter } from "../../../raft/util/rest.ts";

/** Time in milliseconds for which a member validates rows, and the minimum pause before it checks again. */
const VALIDATING_MS = 5000;
const REPEAT_AFTER_MS = 2000;

/** Minimum time in milliseconds between two lines about the progress. */
const LOG_MS = 5000;

const ROWS_PER_TURN = 200;

/** Maximum length of a release as JSON. That is enough for about 4,000 commands. */
const MAX_RELEASE_LENGTH = 128 * 1024;

const announcementRule = fields({
  /** Missing if the member has no modules. */
  release: optional(releaseRule),
  /** Tells this start of the member from earlier ones. */
  run: natural,
  isReady: trueOrFalse,
  report: optional(reportRule),
  /** Rows that the leader should read with its code. */
  questions: optional(fields({ round: natural, rows: arrayOf(questionRule) })),
});

export type Announcement = Accepted<typeof announcementRule>;

/** The leader's answer to a member that is not ready. The member passes if `findings` is empty, and waits if it is missing. */
const verdictRule = fields({
  run: natural,
  findings: optional(arrayOf(anyText)),
  /** The prefixes of the leader's tables that have schemas. */
  schemas: arrayOf(anyText),
  readings: optional(fields({ round: natural, rows: arrayOf(readingRule) })),
});

export type Verdict = Accepted<typeof verdictRule>;

export class OwnRelease implements Announcer {
  /** `undefined` if this member has no modules. */
  readonly release: Release | undefined;
  announcement = "";
  isReady: boolean;
  /** The reasons why this member is held. */
  findings: readonly string[] = [];
  /** Set when a member with modules becomes ready. */
  member: AnnouncingMember | undefined;
  readonly modules: readonly Module[];
  readonly keptIndexes: KeptIndexes;
  readonly #clock: Clock;
  readonly #run: number;
  #report: Report | undefined;
  /** When the next check may begin. */
  #checkAt = -Infinity;
  #lastCheck: Check | undefined;
  #loggedAt: number | undefined;
  readonly #warnings = new Set<string>();
  #round = 0;
  #asked: { rows: readonly Question[]; resolve: (rows: readonly Reading[]) => void } | undefined;

  /** Throws `RAFT_INVALID_OPTION`. */
  constructor(modules: readonly Module[], releases: Releases, clock: Clock) {
    this.keptIndexes = new KeptIndexes(modules, releases, clock, () => this.#repeatDryRun());
    this.modules = modules;
    this.#clock = clock;
    this.release = modules.length === 0 ? undefined : releaseOf(modules);
    this.isReady = this.release === undefined;
    this.#run = Math.abs(Math.floor(clock.wallTime()));
    this.#announce();
    const { length } = this.announcement;
    const text = `the names in all modules must have at most ${MAX_RELEASE_LENGTH} characters together, not ${length}`;
    throwIfInvalid(
      length > MAX_RELEASE_LENGTH ? [text] : optional(releaseRule)("modules", this.release),
    );
  }

  get waitingFor(): string | undefined {
    return this.findings.length === 0
      ? undefined
      : `its release is held: ${privateText("RAFT_VERSION_MISMATCH", this.findings.join("; "))}`;
  }

  get progress(): string | undefined {
    if (this.#report?.isDone !== true) return this.#lastCheck?.progress;
    return "has checked its release, and waits for the leader to build any new indexes";
  }

  onAnswer(text: string, member: AnnouncingMember): void {
    const verdict = parsed(verdictRule, text);
    if (verdict?.run !== this.#run || this.isReady) return;
    const former = this.waitingFor;
    this.findings = verdict.findings ?? this.findings;
    this.isReady = verdict.findings?.length === 0;
    if (this.isReady || verdict.readings?.round === this.#round) {
      this.#asked?.resolve(verdict.readings?.rows ?? []);
      this.#asked = undefined;
    }
    if (this.isReady) this.member = member;
    if (this.isReady) this.#announce(member.logger);
    else if (this.waitingFor !== former)
      member.logger.error(`is not ready, because ${this.waitingFor}`);
    else if (former === undefined) this.#logProgress(member.logger);
    // The leader keeps answering until this member is ready, so the next check needs no timer.
    if (this.#clock.now() >= this.#checkAt && (this.#report?.isDone !== true || !this.isReady))
      void this.#check(member, verdict.schemas);
  }

  /** Repeats only the dry run, for a ready member. Such a member gets no answers from the leader, so `onAnswer` would never start one. */
  #repeatDryRun(): void {
    if (this.member && this.#clock.now() >= this.#checkAt) void this.#check(this.member, [], true);
  }

  /** Resolves when a leader answers, or lets this member pass. The member is not ready until then. */
  readonly #ask = (rows: readonly Question[]): Promise<readonly Reading[]> =>
    new Promise((resolve) => {
      if (this.isReady) return this.#clock.defer(() => resolve([]));
      this.#round += 1;
      this.#asked = { rows, resolve };
      this.#announce();
    });

  #logProgress(logger: Logger): void {
    const [{ progress }, now] = [this, this.#clock.now()];
    if (progress === undefined || now < (this.#loggedAt ??= now) + LOG_MS) return;
    this.#loggedAt = now;
    logger.info(`is not ready yet: it ${progress}`);
  }

  async #check(
    { read, logger }: AnnouncingMember,
    schemas: readonly string[],
    isDryRunOnly = false,
  ): Promise<void> {
    const [clock, startedAt] = [this.#clock, this.#clock.now()];
    this.#checkAt = Infinity;
    async function* pagesOf(prefix: string) {
      for (let start: string | undefined = prefix; start !== undefined;) {
        const query = {
          type: "range",
          start,
          end: endOfPrefix(prefix),
          limit: ROWS_PER_TURN,
          reverse: false,
        };
        const { entries, more } = (await read(query, "local")) as RangeAnswer;
        yield entries;
        start = more ? `${entries.at(-1)?.key}\0` : undefined;
        await new Promise<void>((resolve) => clock.defer(resolve));
      }
    }
    try {
      const { found } = (await read(
        { type: "get", key: RELEASE_KEY },
        "linearizable",
      )) as GetAnswer;
      const check = new Check(
        this.modules,
        {
          record: JSON.parse(found?.value as string) as ReleaseRecord,
          pagesOf,
          leader: { schemas, ask: this.#ask },
        },
        clock,
      );
      this.#lastCheck = check;
      const dryRun = this.keptIndexes.onDryRun();
      const early = await check.changes();
      dryRun.kept = check.kept;
      if (!isDryRunOnly) {
        this.#report ??= early;
        this.#announce();
        this.#report = await check.rows(VALIDATING_MS);
        this.#announce(logger);
      }
      const now = clock.now();
      this.#checkAt = now + restAfter(now - startedAt, { factor: 1 }) + REPEAT_AFTER_MS;
    } catch (error) {
      // Reads fail during a change of the leader, and after a stop.
      if (!isRaftError(error)) logger.error(`cannot check its release: ${messageOf(error)}`);
      this.#checkAt = isRaftError(error) ? 0 : clock.now() + REPEAT_AFTER_MS;
    }
  }

  /** With a `logger`, a ready member also logs the findings that have not held it. */
  #announce(logger?: Logger): void {
    const [{ release, isReady }, report] = [this, this.#report];
    this.announcement = JSON.stringify({
      release,
      run: this.#run,
      isReady,
      report,
      questions: this.#asked && { round: this.#round, rows: this.#asked.rows },
    } satisfies Announcement);
    for (const each of (isReady && logger && report?.findings) || [])
      if (this.#warnings.size < this.#warnings.add(each.text).size)
        logger?.warn(describeFinding(each));
  }
}

/** Returns the announcement of a member, or `undefined` if this version does not know its form. */
export function announcementIn(text: string): Announcement | undefined {
  return parsed(announcementRule, text);
}

function parsed<Value>(rule: Rule<Value>, text: string): Value | undefined {
  const value = attempt((): unknown => JSON.parse(text));
  return rule("", value).length === 0 ? (value as Value) : undefined;
}
