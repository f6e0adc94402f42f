/** The module of `indexes.separate.test.ts`. Release 1 has no indexes, release 2 has three, and release 3 no longer has one of them. */

import { defineModule, table } from "../../../dist/bundles/src/index.js";

export function peopleOf(version) {
  const unique = table().unique("byEmail", "email").count("perCity", "city");
  return defineModule("people", {
    version,
    tables: { users: [table(), unique.index("byCity", "city", "since"), unique][version - 1] },
    commands: {
      swap({ users }, first, second) {
        const [a, b] = [users.get(first), users.get(second)];
        if (a === undefined || b === undefined) return;
        users.set(first, { ...a, email: b.email });
        users.set(second, { ...b, email: a.email });
      },
    },
    queries: { owner: ({ users }, email) => users.byEmail.get(email)?.key },
  });
}

export const people = peopleOf(Number(process.env.RELEASE ?? 2));
