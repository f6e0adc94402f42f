/** Checks rows, jobs and arguments with the schemas of an application. */

import { parserFor, type Parse } from "../../raft/util/schemas.ts";
import { attempt } from "./error-fields.ts";
import { snapshotOf } from "./hidden-fields.ts";

/** Returns a function that checks data with the schema, or `undefined` if there is no schema. Throws `RAFT_INVALID_OPTION`. */
export function parserOf(schema: unknown): Parse | undefined {
  if (schema === undefined) return undefined;
  const parse = parserFor(schema);
  return (name, data) => {
    const output = parse(name, data);
    // Libraries put the same objects of a default into each output. Data with a cycle has no copy.
    return attempt(() => snapshotOf(output)) ?? output;
  };
}
