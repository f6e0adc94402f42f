/** One sentence about the cluster, which an operator reads first. */

import { useLayoutEffect } from "preact/hooks";
import { leaderOf, type DashboardState, type Member, type StateCheck } from "../state.ts";
import { list, timeOfDay } from "./format.ts";
import { isDiskAlmostFull } from "./members.tsx";

interface Sentence {
  readonly type: "good" | "warning" | "bad";
  /** The most important fact. */
  readonly title: string;
  readonly text: string;
}

export function Summary({ members, check }: DashboardState) {
  return <Headline {...withCheck(summaryOf(members), check)} />;
}

/** Stands in for the summary while the page gets no state. `lastTime` is the time of the last one. */
export function NoState({ problem, lastTime }: { problem: string; lastTime?: number }) {
  const age = lastTime === undefined ? "" : ` What you see is as of ${timeOfDay(lastTime)}.`;
  return <Headline type="bad" title="Not connected" text={problem + age} />;
}

function Headline({ type, title, text }: Sentence) {
  useLayoutEffect(() => void (document.title = `${title} – quorate`));
  return (
    <div id="summary" class={type} role="status">
      <span class="sign" />
      <p>
        <strong>{title}</strong> <span id="summary-text">{text}</span>
      </p>
    </div>
  );
}

/** Adds the result of the last comparison of the states. A difference is more important than the name of the leader. */
function withCheck(summary: Sentence, check: StateCheck | undefined): Sentence {
  if (check === undefined) return summary;
  const { outcome, differing, unchecked } = check;
  const time = new Date(check.time).toLocaleString("en-GB", {
    dateStyle: "medium",
    timeStyle: "short",
  });
  if (outcome === "equal" || outcome === "incomplete") {
    const others = unchecked.length === 0 ? "" : `, and ${list(unchecked)} could not be checked`;
    const text =
      outcome === "equal"
        ? `The states were equal on ${time}${others}.`
        : `Too few states could be checked on ${time}.`;
    return { ...summary, text: `${summary.text} ${text}` };
  }
  const title =
    outcome === "different"
      ? `The state of ${list(differing)} differs`
      : "No majority has the same state";
  const text = `A check has found this on ${time}. To see where: quorate verify. ${summary.title}. ${summary.text}`;
  return { type: "bad", title, text };
}

function summaryOf(members: readonly Member[]): Sentence {
  const voters = members.filter(({ kind }) => kind === "voter");
  if (voters.length === 0) return withoutCluster(members);
  const majority = Math.floor(voters.length / 2) + 1;
  const working = voters.filter(({ state, isCutOff }) => state !== "unreachable" && !isCutOff);
  const leader = leaderOf(members);
  if (leader === undefined) return withoutLeader(members, working.length, voters.length);
  // The leader also knows of voters that answer but store nothing. It needs longer to notice a death.
  const spare = Math.min(working.length - majority, leader.failureTolerance ?? Infinity);
  const problems = problemsOf(
    members.filter(({ kind }) => kind !== "outsider"),
    leader,
  );
  const isWhole = problems.length === 0 && spare === voters.length - majority;
  const title = `${leader.id} leads`;
  if (isWhole && leader.problem === undefined)
    return { type: "good", title, text: `${allAnswer(members.length)} ${describeReserve(spare)}` };
  const waits = leader.problem === undefined ? [] : [`The leader waits: ${leader.problem}.`];
  return {
    type: "warning",
    title,
    text: [...problems, describeReserve(spare), ...waits].join(" "),
  };
}

/** Returns a sentence for each kind of problem that members have. */
function problemsOf(members: readonly Member[], leader: Member): readonly string[] {
  const about = (has: (member: Member) => boolean, one: string, several: string): string[] => {
    const ids = members.filter(has).map(({ id }) => id);
    return ids.length === 0 ? [] : [`${list(ids)} ${ids.length === 1 ? one : several}.`];
  };
  const waits = (member: Member): boolean =>
    member !== leader &&
    member.state !== "unreachable" &&
    !member.isCutOff &&
    member.problem !== undefined;
  const low = members.filter(isDiskAlmostFull).map(({ id }) => id);
  return [
    ...about(({ state }) => state === "unreachable", "does not answer", "do not answer"),
    ...about(
      ({ isCutOff }) => isCutOff,
      "is cut off from the leader",
      "are cut off from the leader",
    ),
    ...about(waits, "waits, as its row explains", "wait, as their rows explain"),
    ...about(({ isFull }) => isFull, "has no room for new data", "have no room for new data"),
    ...(low.length === 0 ? [] : [`Less than 1 GB is left on the disk of ${list(low)}.`]),
  ];
}

function withoutLeader(members: readonly Member[], answering: number, voters: number): Sentence {
  const named = members.find(
    ({ id, state, control }) =>
      state === "unreachable" && control === undefined && members.some((one) => one.leader === id),
  );
  if (named !== undefined) {
    const text = `The other members follow it, but it does not answer this page: ${named.problem ?? "the reason is unknown"}.`;
    return { type: "warning", title: `${named.id} leads`, text };
  }
  const majority = Math.floor(voters / 2) + 1;
  const needed = `${majority} of ${voters} members must reach each other`;
  const count = ["none answers", "only one answers"][answering] ?? `only ${answering} answer`;
  const text =
    answering < majority
      ? `Writes wait: ${needed}, and ${count}.`
      : `Writes wait until one is elected. For that, ${needed}.`;
  return { type: "bad", title: "No leader", text };
}

function allAnswer(members: number): string {
  if (members === 1) return "It is the only member.";
  return members === 2 ? "Both members answer." : `All ${members} members answer.`;
}

function describeReserve(voters: number): string {
  if (voters <= 0) return "If a voter fails now, writes must wait.";
  return `The cluster survives the failure of ${voters === 1 ? "one voter" : `${voters} voters`}.`;
}

function withoutCluster(members: readonly Member[]): Sentence {
  const isAnswered = members.some(({ state }) => state !== "unreachable");
  return isAnswered
    ? { type: "warning", title: "No cluster yet", text: "The members have not bootstrapped it." }
    : {
        type: "bad",
        title: "No member answers",
        text: "Check the endpoints, and the secret or the certificates.",
      };
}
