/** One sentence about the cluster, which an operator reads first. */

import { useLayoutEffect } from "preact/hooks";
import { leaderOf, type DashboardState, type Member, type StateCheck } from "../state.ts";
import { list } from "./format.ts";
import { isDiskAlmostFull } from "./members.tsx";

interface Sentence {
  readonly type: "good" | "warning" | "bad";
  /** The most important fact. */
  readonly title: string;
  readonly text: string;
}

export function Summary({ members, check }: DashboardState) {
  const { type, title, text } = withCheck(summaryOf(members), check);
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
  const unreachable = members.filter(
    ({ kind, state }) => kind !== "outsider" && state === "unreachable",
  );
  const cutOff = members.filter(({ control }) => control === "cut-off");
  const working = voters.filter(
    (one) => !unreachable.includes(one) && !cutOff.includes(one),
  ).length;
  const leader = leaderOf(members.filter((one) => !cutOff.includes(one)));
  const named = unreachable.find(
    ({ id, control }) => control === undefined && members.some((one) => one.leader === id),
  );
  if (leader === undefined && named !== undefined) {
    const text = `The other members follow it, but it does not answer this page: ${named.problem ?? "the reason is unknown"}.`;
    return { type: "warning", title: `${named.id} leads`, text };
  }
  if (leader === undefined) {
    const text =
      working < majority
        ? `Writes wait: ${majority} of ${voters.length} members must reach each other, and ${working === 1 ? "only one does" : `only ${working} do`}.`
        : "Writes wait until one is elected.";
    return { type: "bad", title: "No leader", text };
  }
  const title = `${leader.id} leads`;
  const full = members.filter(isDiskAlmostFull);
  const reserve = describeReserve(working - majority);
  if (unreachable.length + cutOff.length + full.length === 0 && leader.problem === undefined)
    return { type: "good", title, text: `${allAnswer(members.length)} ${reserve}` };
  const problems = [
    ...(unreachable.length === 0
      ? []
      : [
          `${list(unreachable.map(({ id }) => id))} ${unreachable.length === 1 ? "does" : "do"} not answer.`,
        ]),
    ...(cutOff.length === 0
      ? []
      : [`${list(cutOff.map(({ id }) => id))} ${cutOff.length === 1 ? "is" : "are"} cut off.`]),
    ...(full.length === 0
      ? []
      : [`Less than 1 GB is left on the disk of ${list(full.map(({ id }) => id))}.`]),
    reserve,
    ...(leader.problem === undefined ? [] : [`The leader waits: ${leader.problem}.`]),
  ];
  return { type: "warning", title, text: problems.join(" ") };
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
