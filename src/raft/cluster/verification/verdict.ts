/** Decides from the checksums of a check which members differ, and puts the result into words. */

import { nameOf } from "../../../core/bootstrap.ts";
import { membersOf } from "../../../core/membership.ts";
import { hasQuorum } from "../../../core/quorum.ts";
import type { Configuration, NodeId } from "../../../core/types.ts";
import type { Checksum, MemberVerdict, Verification } from "../../interfaces/verification.ts";
import { differencesOf, totalOf } from "./checksum.ts";

/** The checksum of a member, or the reason why it has none. */
export type Finding = Checksum | string;

/** Compares the checksums of a check, and returns the outcome and a verdict per member. `before` is the result of the previous check. */
export function verdictOf(
  configuration: Configuration,
  findings: ReadonlyMap<NodeId, Finding>,
  before: Verification | undefined,
): Pick<Verification, "outcome" | "members"> {
  const ids = membersOf(configuration).map(({ id }) => id);
  const checksums = new Map<NodeId, Checksum>();
  const groups = new Map<string, NodeId[]>();
  for (const id of ids) {
    const found = findings.get(id);
    if (typeof found !== "object") continue;
    checksums.set(id, found);
    // A damaged state agrees with no other one.
    const name = isDamaged(found) ? id : JSON.stringify(totalOf(found));
    groups.set(name, [...(groups.get(name) ?? []), id]);
  }
  const intact = [...groups].flatMap(([name, group]) => (checksums.has(name) ? [] : [group]));
  const majority = intact.find((group) => hasQuorum(configuration, (id) => group.includes(id)));
  // Mismatches are kept if the unchecked members could still complete a majority, so a quarantine outlasts their absence.
  const isOpen = [[] as NodeId[], ...intact].some((group) =>
    hasQuorum(configuration, (id) => group.includes(id) || !checksums.has(id)),
  );
  const [largest = []] = intact.toSorted((left, right) => right.length - left.length);
  const reference = checksums.get((majority ?? largest)[0] ?? "");
  const members = ids.map((id): MemberVerdict => {
    const checksum = checksums.get(id);
    const member = { id: nameOf(id), storageId: storageIdOf(id) };
    const mismatches = isOpen ? (verdictFor(id, before)?.mismatches ?? 0) : 0;
    if (checksum === undefined) {
      const reason = findings.get(id) as string | undefined;
      const nothing = { checksum: undefined, records: undefined, differences: [] };
      return {
        ...member,
        result: "unchecked",
        reason: reason ?? "it has just been added",
        ...nothing,
        mismatches,
      };
    }
    const found = { ...member, reason: undefined, ...totalOf(checksum) };
    if (majority?.includes(id) === true)
      return { ...found, result: "equal", mismatches: 0, differences: [] };
    const differences = differencesOf(checksum, reference ?? checksum);
    if (majority === undefined) return { ...found, result: "undecided", mismatches, differences };
    return { ...found, result: "differs", mismatches: mismatches + 1, differences };
  });
  const isSame = groups.size <= 1 && intact.length === groups.size;
  if (majority === undefined) return { outcome: isSame ? "incomplete" : "no-majority", members };
  return { outcome: isSame ? "equal" : "different", members };
}

export function verdictFor(
  id: NodeId,
  verification: Verification | undefined,
): MemberVerdict | undefined {
  return verification?.members.find(
    (each) => each.id === nameOf(id) && each.storageId === storageIdOf(id),
  );
}

/** Returns the result of a check without the keys that differ. Keys must not appear in a status or a bug report. */
export function withoutKeys(verification: Verification): Verification {
  const members = verification.members.map((member) => {
    const tables = new Set(member.differences.map(({ table }) => table));
    const differences = [...tables].map((table) => ({ table, first: undefined, last: undefined }));
    return { ...member, differences };
  });
  return { ...verification, members };
}

/** Describes the result of a check in one line for the log. */
export function describeVerification({ outcome, index, members }: Verification): string {
  const namesOf = (result: MemberVerdict["result"]): string =>
    members.flatMap((each) => (each.result === result ? each.id : [])).join(", ");
  const unchecked = members.flatMap(({ id, reason }) =>
    reason === undefined ? [] : `; ${id} is unchecked, because ${reason}`,
  );
  const advice = 'run "quorate verify" to see where';
  const texts = {
    equal: `the states of ${namesOf("equal")} are equal at index ${index}`,
    different: `the state of ${namesOf("differs")} differs from that of the majority at index ${index}: ${advice}`,
    "no-majority": `no majority of the members has the same intact state at index ${index}, so clients can get wrong answers: ${advice}`,
    incomplete: `too few members have checked their state at index ${index}`,
  };
  return texts[outcome] + unchecked.join("");
}

export function isDamaged({ parts }: Checksum): boolean {
  return parts.some((part) => part.isDamaged);
}

function storageIdOf(id: NodeId): string {
  return id.slice(nameOf(id).length + 1);
}
