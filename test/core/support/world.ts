/** Short forms for members, configurations and entries. */

import type { Configuration, Entry, EntryId, Member, Term } from "../../../src/core/types.ts";

function member(id: string): Member {
  return { id, address: `${id}:1` };
}

/** Returns a configuration in which each letter is the id of a member. It is joint if there are outgoing voters. */
export function configuration(voters: string, outgoing = "", learners = ""): Configuration {
  return {
    clusterUid: "",
    voters: voters.split("").map(member),
    votersOutgoing: outgoing.split("").map(member),
    learners: learners.split("").map(member),
  };
}

/** Returns an entry whose payload depends only on its id, because entries with the same id are equal (Log Matching). */
export function entry({ term, index }: EntryId): Entry {
  return {
    kind: "command",
    index,
    term,
    time: index,
    payload: new TextEncoder().encode(`${term}:${index}`),
    encoded: undefined,
  };
}

/** Returns consecutive entries with these terms. The first one has the index `from`. */
export function entries(from: number, terms: readonly Term[]): Entry[] {
  return terms.map((term, at) => entry({ term, index: from + at }));
}

export function configurationEntry(id: EntryId, value: Configuration): Entry {
  return { kind: "configuration", ...id, time: id.index, configuration: value, encoded: undefined };
}

/** Returns the same term several times: `run(3, 2)` is `[3, 3]`. */
export function run(term: Term, length: number): Term[] {
  return Array.from({ length }, () => term);
}

export function bytes(text: string): Uint8Array {
  return new TextEncoder().encode(text);
}
