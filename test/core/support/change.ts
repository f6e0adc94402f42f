/** Short forms for membership changes, and for the configurations that they lead to. */

import type { ChangeAnswer } from "../../../src/core/ready.ts";
import type { Configuration, Member, MembershipChange } from "../../../src/core/types.ts";
import type { Server } from "./server.ts";
import { configuration } from "./world.ts";

/** Each letter is the id of a member. */
export interface Letters {
  /** Members that become voters. */
  readonly add?: string;
  /** Members that become learners. */
  readonly learners?: string;
  readonly remove?: string;
}

export function changeOf({ add = "", learners = "", remove = "" }: Letters): MembershipChange {
  const voters = configuration(add).voters.map((member) => ({ member, learner: false }));
  const others = configuration(learners).voters.map((member) => ({ member, learner: true }));
  return { add: [...voters, ...others], remove: remove.split("") };
}

/** Requests a change and returns the answer. `repeated`: an earlier request may have started it. */
export function change(
  server: Server,
  letters: Letters,
  repeated: boolean = false,
): ChangeAnswer | undefined {
  return server.step({ type: "changeMembers", change: changeOf(letters), repeated }).changes.at(-1);
}

/** Cancels the change in progress and returns the answer. */
export function cancel(server: Server): ChangeAnswer | undefined {
  return server.step({ type: "cancelChange" }).changes.at(-1);
}

/**
 * Returns the active configuration, for example `abc` for three voters, `abd|abc` for a joint configuration, and
 * `abc+x` if there is also a learner.
 */
export function activeOn(server: Server): string {
  return shapeOf(server.raft.status().configuration);
}

/** Returns all configurations in the log of a server, in the form of `activeOn`. */
export function steps(server: Server): string[] {
  return server.state.configurations.map((each) => shapeOf(each.configuration));
}

export function shapeOf({ voters, votersOutgoing, learners }: Configuration): string {
  const joint = votersOutgoing.length > 0 ? `|${idsOf(votersOutgoing)}` : "";
  const others = learners.length > 0 ? `+${idsOf(learners)}` : "";
  return `${idsOf(voters)}${joint}${others}`;
}

function idsOf(members: readonly Member[]): string {
  return members
    .map(({ id }) => id)
    .toSorted()
    .join("");
}
