/**
 * A report of a run as a single HTML file without external resources. It shows nodes as lanes over time, messages as
 * arrows, terms and roles as colours, faults as shaded areas, and the violation.
 *
 * This file converts events to the data of the page. `report-page.ts` and `page/` draw it.
 */

import {
  reportPage,
  type FaultSpan,
  type Mark,
  type Message,
  type NodeSpan,
  type OperationSpan,
  type ReportData,
  type ServiceBar,
} from "./report-page.ts";
import { idOf } from "../schedule/schedule.ts";
import { causalPast } from "../engine/causal-past.ts";
import { plural } from "../util/plural.ts";
import { damageText, faultText } from "./fault-words.ts";
import type { Outcome } from "../cluster/outcome.ts";
import { nodesOf, returnText, storyOf } from "./story.ts";
import type { TraceEvent } from "../engine/trace.ts";

/** The name of a run, and the command that repeats it. */
export interface RunName {
  readonly name: string;
  readonly command: string;
}

/** The story and the activities of a user's service. The page shows them first, and the members only on request. */
export interface Service {
  readonly story: string;
  readonly bars: readonly ServiceBar[];
}

type Result = Pick<Outcome, "schedule" | "violation" | "simulatedMs">;

/** Returns the HTML page. */
export function reportHtml(
  outcome: Result,
  events: readonly TraceEvent[],
  run: RunName,
  service?: Service,
): string {
  const data = reportData(outcome, events, run);
  if (service === undefined) return reportPage(data);
  const endUs = data.endUs + 1;
  return reportPage({
    ...data,
    title: data.title.replace(/node(s?)$/, "member$1"),
    story: service.story,
    // The violation follows all that happens in its microsecond.
    violation: data.violation && { ...data.violation, timeUs: data.violation.timeUs + 0.4 },
    endUs,
    operations: [],
    bars: service.bars.map((bar) => ({ ...bar, toUs: Math.min(bar.toUs, endUs) })),
  });
}

function reportData(
  { schedule, violation, simulatedMs }: Result,
  events: readonly TraceEvent[],
  { name, command }: RunName,
): ReportData {
  const past =
    violation === undefined
      ? new Set(events)
      : new Set(causalPast(events, nodesOf(schedule, violation)));
  const endUs = Math.max(events.at(-1)?.timeUs ?? 0, violation?.timeUs ?? simulatedMs * 1000, 1000);
  const collector = new Collector(schedule.nodes, endUs);
  for (const event of events) collector.add(event, past.has(event));
  const calm = events.find((event) => event.type === "phase" && event.phase === "liveness");
  return {
    title: `quorate simulation: ${name}, profile ${schedule.profile}, ${plural(schedule.nodes, "node")}`,
    endUs,
    nodes: Array.from({ length: schedule.nodes }, (_, slot) => idOf(slot)),
    violation,
    story: violation === undefined ? "" : storyOf(schedule, violation, events),
    command,
    calmUs: calm?.timeUs,
    spans: collector.spans,
    messages: collector.messages,
    marks: collector.marks,
    faults: collector.faults,
    operations: [...collector.operations.values()],
  };
}

class Collector {
  readonly spans: NodeSpan[] = [];
  readonly messages: Message[] = [];
  readonly marks: Mark[] = [];
  readonly faults: FaultSpan[] = [];
  readonly operations = new Map<number, OperationSpan>();
  readonly #endUs: number;
  readonly #current: (NodeSpan | undefined)[];
  /** The terms on the disks. A node restarts with the term on its disk. */
  readonly #terms: number[];
  readonly #packets = new Map<number, Message>();
  readonly #lasting = new Map<number, FaultSpan[]>();

  constructor(nodes: number, endUs: number) {
    this.#endUs = endUs;
    this.#current = Array.from({ length: nodes }, () => undefined);
    this.#terms = Array.from({ length: nodes }, () => 0);
  }

  add(event: TraceEvent, isPast: boolean): void {
    const { timeUs } = event;
    switch (event.type) {
      case "start":
        this.#enter(event.node, timeUs, "follower", this.#terms[event.node] ?? 0);
        if (event.incarnation > 1) this.#mark(event.node, timeUs, "start", "restarts");
        return;
      case "crash":
        this.#leave(event.node, timeUs);
        return this.#mark(event.node, timeUs, "crash", lossText(event.lostBatches));
      case "stop":
        return this.#mark(event.node, timeUs, "stop", `stops itself: ${event.text}`);
      case "role":
        return this.#enter(event.node, timeUs, event.role, event.term);
      case "append": {
        const { node, first, last } = event;
        const text = `appends ${first.index}.${first.term} to ${last.index}.${last.term}`;
        return this.#mark(node, timeUs, "append", text, last.index);
      }
      case "truncate":
        return this.#mark(
          event.node,
          timeUs,
          "truncate",
          `removes entries from ${event.from} on`,
          event.from - 1,
        );
      case "durable":
        this.#terms[event.node] = event.term;
        return this.#mark(event.node, timeUs, "durable", "is durable up to", event.lastIndex);
      case "commit":
        return this.#mark(
          event.node,
          timeUs,
          "commit",
          `commits up to ${event.index}`,
          event.index,
        );
      case "apply":
        return this.#mark(event.node, timeUs, "apply", `applies up to ${event.index}`, event.index);
      case "snapshot-taken":
      case "snapshot-installed":
      case "snapshot-restored": {
        const text = `${event.type.replace("-", " ")} at ${event.index}`;
        return this.#mark(event.node, timeUs, "snapshot", text, event.index);
      }
      case "send":
        return this.#onSend(event);
      case "deliver":
        return this.#onEnd(event.packet, { endUs: timeUs, isCause: isPast });
      case "lose":
        return this.#onEnd(event.packet, { endUs: timeUs, lost: event.reason });
      case "fault":
        return this.#onFault(event);
      case "damage":
        return this.#mark(event.node, timeUs, "stop", damageText(event.node, event));
      case "fault-end":
        return this.#onFaultEnd(event);
      case "invoke":
      case "return":
        return this.#onOperation(event);
      case "phase":
        // All faults have ended.
        for (const span of this.faults) span.toUs = Math.min(span.toUs, timeUs);
        return;
      case "operator":
      case "violation":
        return;
    }
  }

  #enter(node: number, timeUs: number, role: NodeSpan["role"], term: number): void {
    this.#leave(node, timeUs);
    const span: NodeSpan = { node, fromUs: timeUs, toUs: this.#endUs, role, term };
    this.#current[node] = span;
    this.spans.push(span);
  }

  #leave(node: number, timeUs: number): void {
    const span = this.#current[node];
    if (span !== undefined) span.toUs = timeUs;
    this.#current[node] = undefined;
  }

  #mark(node: number, timeUs: number, type: Mark["type"], text: string, index?: number): void {
    this.marks.push({ node, timeUs, type, text, index });
  }

  #onSend(event: Extract<TraceEvent, { type: "send" }>): void {
    const { node: from, to, timeUs: sentUs, packet, message: type, term, text } = event;
    const message = { from, to, type, text: `term ${term}, ${text}`, sentUs };
    this.#packets.set(packet, message);
    this.messages.push(message);
  }

  /** Called for each arrival or loss. A duplicated message can arrive more than once. */
  #onEnd(packet: number, end: Pick<Message, "endUs" | "lost" | "isCause">): void {
    const sent = this.#packets.get(packet);
    if (sent === undefined) return;
    const { from, to, type, text, sentUs, endUs } = sent;
    if (endUs === undefined) Object.assign(sent, end);
    else this.messages.push({ from, to, type, text: `${text}, copy`, sentUs, ...end });
  }

  #onFault(event: Extract<TraceEvent, { type: "fault" }>): void {
    const { action, nodes, timeUs: fromUs, untilUs, fault } = event;
    const toUs = Math.min(untilUs ?? fromUs, this.#endUs);
    const text = faultText(action, nodes);
    const span: FaultSpan = { fromUs, toUs, type: action.type, text, nodes };
    this.faults.push(span);
    const lasting = this.#lasting.get(fault);
    if (lasting === undefined) this.#lasting.set(fault, [span]);
    else lasting.push(span);
  }

  /** Ends the oldest occurrence of the fault, because it may have started again in the meantime. */
  #onFaultEnd({ fault, timeUs }: Extract<TraceEvent, { type: "fault-end" }>): void {
    const span = this.#lasting.get(fault)?.shift();
    if (span !== undefined) span.toUs = timeUs;
  }

  #onOperation({ timeUs, operation }: Extract<TraceEvent, { type: "invoke" | "return" }>): void {
    const known = this.operations.get(operation.id);
    if (known === undefined) {
      const { client, id, call } = operation;
      const text = `c${client + 1}: ${call}`;
      const span = { client, fromUs: timeUs, toUs: this.#endUs, outcome: "open", text } as const;
      this.operations.set(id, span);
    } else {
      known.toUs = timeUs;
      known.outcome = operation.outcome ?? "open";
      known.text += `\n${returnText(operation)}`;
    }
  }
}

function lossText(batches: number): string {
  return batches === 0 ? "crashes" : `crashes and loses ${batches} unsynced writes`;
}
