/** Encoding rules for checksums and verification results. They are used in messages between members, in the status, and on disk. */

import { optional, trueOrFalse, type Rule } from "../util/check-options.ts";
import { anyText, arrayOf, fields, namedFields, natural } from "./rules.ts";

/** Maximum number of parts of a checksum. */
export const MAX_PARTS = 512;

export const checksumRule = fields({
  level: natural,
  parts: arrayOf(
    fields({
      table: anyText,
      first: anyText,
      last: anyText,
      level: natural,
      sum: natural,
      records: natural,
      isDamaged: trueOrFalse,
    }),
    MAX_PARTS,
  ),
});

export const costRule = optional(fields({ heldMs: natural, workedMs: natural }));

const maybeText = optional(anyText);

/** The encoding rule for a `Verification`. It accepts unknown fields, outcomes and results, so that later versions can add them. */
export const verificationRule = namedFields({
  outcome: anyText as Rule<"equal" | "different" | "no-majority" | "incomplete">,
  index: natural,
  time: natural,
  term: natural,
  number: natural,
  members: arrayOf(
    namedFields({
      id: anyText,
      storageId: anyText,
      result: anyText as Rule<"equal" | "differs" | "undecided" | "unchecked">,
      reason: maybeText,
      checksum: maybeText,
      records: optional(natural),
      mismatches: natural,
      differences: arrayOf(namedFields({ table: anyText, first: maybeText, last: maybeText })),
    }),
  ),
});

export const repairedRule = namedFields({ index: natural, kept: maybeText });

/** Minimum number of `mismatches` at which a member is quarantined and answers no clients. */
export const QUARANTINE_MISMATCHES = 2;
