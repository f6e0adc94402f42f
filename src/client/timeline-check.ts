/**
 * Checks that the member at the other end of a connection has everything that the client has seen before. The member reports its marks
 * (`timeline.ts`) and a log index, before each response that depends on them.
 *
 * A member only applies committed commands. So another mark proves that the cluster was rolled back, even if this member is cut off. A lower
 * index proves nothing, because the member may lag, unless it is that of a linearizable answer.
 *
 * A rollback ends all connections, so a member that has passed the check is not checked again.
 */

import type { LogIndex } from "../core/types.ts";
import type { KnownCluster, Seen } from "./known-cluster.ts";
import { MAX_MARKS } from "../protocol/responses.ts";
import type { Mark, TimelineInfo } from "../protocol/responses.ts";

export class TimelineCheck {
  readonly #cluster: KnownCluster;
  /** The state that the client had seen when the member sent its first frame, and so before any request on this connection. */
  #expected: Seen | undefined;
  /** The timeline of the client at the end of the check. */
  #timeline: string | undefined;
  #uid = "";
  #index: LogIndex = 0;
  #lastMark: Mark | undefined;
  /** The last mark of the member at or before the expected index. */
  #comparedMark: Mark | undefined | "forgotten";

  constructor(cluster: KnownCluster) {
    this.#cluster = cluster;
  }

  /** Whether the member may only lag, or may belong to a cluster that was rolled back. */
  get isOpen(): boolean {
    return this.#timeline === undefined && (this.#expected?.index ?? 0) > 0;
  }

  /** Notes the cluster of the member, which the client has accepted. */
  onCluster(uid: string): void {
    this.#uid = uid;
    this.#judge(false);
  }

  onTimeline({ index, marks }: TimelineInfo): void {
    const expected = (this.#expected ??= this.#cluster.seen);
    const unknown = marks.length >= MAX_MARKS ? "forgotten" : this.#comparedMark;
    this.#comparedMark = marks.findLast((mark) => mark.index <= expected.index) ?? unknown;
    this.#lastMark = marks.at(-1) ?? this.#lastMark;
    this.#index = index;
    this.#judge(false);
  }

  /** Notes a linearizable answer: the member has applied everything that was committed before the request. */
  onCurrent(): void {
    if (this.isOpen) this.#judge(true);
  }

  #judge(isCurrent: boolean): void {
    const expected = this.#expected;
    if (expected === undefined || this.#uid === "") return;
    if (this.#timeline === undefined) {
      const verdict = this.#compareWith(expected);
      if (verdict === "behind" && !isCurrent) return;
      if (verdict !== "same" && expected.timeline === this.#cluster.timeline)
        this.#cluster.onOtherTimeline(verdict !== "unknown");
      this.#timeline = this.#cluster.timeline;
    }
    if (this.#uid === this.#cluster.uid)
      this.#cluster.see(this.#timeline, this.#index, this.#lastMark);
  }

  #compareWith({ uid, index, mark }: Seen): "same" | "behind" | "different" | "unknown" {
    const found = this.#comparedMark;
    if (uid !== this.#uid || index === 0) return "same";
    if (found === "forgotten") return "unknown";
    if (this.#index < (mark?.index ?? 0)) return "behind";
    if (found?.index !== mark?.index || found?.hash !== mark?.hash) return "different";
    return this.#index < index ? "behind" : "same";
  }
}
