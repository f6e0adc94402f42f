/** The identity of a finding that holds an instance, for the leader and for `quorate release accept`. */

/** Returns a finding without its example and its numbers of rows, which change from one check to the next. */
export function gistOf(finding: string): string {
  return finding.replace(/ \(".*/s, "");
}
