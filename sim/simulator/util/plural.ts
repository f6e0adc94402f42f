/** Returns `1 node`, `2 nodes` and so on. `what` is the singular. */
export function plural(count: number, what: string): string {
  return `${count} ${what}${count === 1 ? "" : "s"}`;
}
