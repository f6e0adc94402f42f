/** The release of this member. The member announces it to each leader, and says ready only after a leader has let it pass. */

import { anyText, arrayOf, fields, natural } from "../../../raft/codec/rules.ts";
import type { Accepted } from "../../../raft/codec/rules.ts";
import type { Clock } from "../../../raft/interfaces/clock.ts";
import type { Logger } from "../../../raft/interfaces/logger.ts";
import type { Announcer } from "../../../raft/interfaces/state-machine.ts";
import { optional, throwIfInvalid, trueOrFalse } from "../../../raft/util/check-options.ts";
import type { Rule } from "../../../raft/util/check-options.ts";
import { attempt } from "../../protocol/error-fields.ts";
import type { Machine } from "../../protocol/machines.ts";
import { releaseOf, releaseRule } from "../../protocol/releases.ts";
import type { Release } from "../../protocol/releases.ts";

/** Maximum length of a release as JSON. That is enough for about 4,000 commands. */
const MAX_RELEASE_LENGTH = 128 * 1024;

const announcementRule = fields({
  /** Missing if the member has no machines. */
  release: optional(releaseRule),
  /** Tells this start of the member from earlier ones. */
  run: natural,
  isReady: trueOrFalse,
});

export type Announcement = Accepted<typeof announcementRule>;

/** The leader's answer to a member that is not ready. The member passes if there are no `findings`. */
const verdictRule = fields({ run: natural, findings: arrayOf(anyText) });

export type Verdict = Accepted<typeof verdictRule>;

export class OwnRelease implements Announcer {
  /** `undefined` if this member has no machines. */
  readonly release: Release | undefined;
  announcement = "";
  isReady: boolean;
  /** The reasons why this member is held. */
  findings: readonly string[] = [];
  readonly #run: number;

  /** Throws `RAFT_INVALID_OPTION`. */
  constructor(machines: readonly Machine[], clock: Clock) {
    this.release = machines.length === 0 ? undefined : releaseOf(machines);
    this.isReady = this.release === undefined;
    this.#run = Math.abs(Math.floor(clock.wallTime()));
    this.#announce();
    const { length } = this.announcement;
    const text = `the names in all machines must have at most ${MAX_RELEASE_LENGTH} characters together, not ${length}`;
    throwIfInvalid(
      length > MAX_RELEASE_LENGTH ? [text] : optional(releaseRule)("machines", this.release),
    );
  }

  get waitingFor(): string | undefined {
    return this.findings.length === 0
      ? undefined
      : `its release is held: ${this.findings.join("; ")}`;
  }

  onAnswer(text: string, logger: Logger): void {
    const verdict = parsed(verdictRule, text);
    if (verdict?.run !== this.#run || this.isReady) return;
    const former = this.waitingFor;
    this.findings = verdict.findings;
    this.isReady = verdict.findings.length === 0;
    if (this.isReady) this.#announce();
    else if (this.waitingFor !== former) logger.error(`is not ready, because ${this.waitingFor}`);
  }

  #announce(): void {
    const { release, isReady } = this;
    this.announcement = JSON.stringify({ release, run: this.#run, isReady } satisfies Announcement);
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
