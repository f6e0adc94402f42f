/** Finds out which options a caller has spread into others. */

/** Description of the symbols that mark a `SpreadGroup`. It is compared as text, because two copies of the package can be loaded. */
const MARK = "quorate.spread";

/**
 * Options that belong together, and that a caller spreads into the options of a node: `{ ...options, ...withClients(stateMachine) }`. A later
 * property replaces an earlier one without a trace. So each group has a symbol of its own, which is spread with it.
 */
export interface SpreadGroup {
  /** The function that has returned the options. */
  readonly source: string;
  readonly options: Readonly<Record<string, unknown>>;
}

/** Returns the same options with a mark that `spreadGroupsIn` finds. */
export function spreadGroup<Options extends object>(source: string, options: Options): Options {
  return { ...options, [Symbol(MARK)]: { source, options } };
}

/** Returns the groups that were spread into `options`, in their order. */
export function spreadGroupsIn(options: object): readonly SpreadGroup[] {
  return Object.getOwnPropertySymbols(options)
    .filter(({ description }) => description === MARK)
    .map((mark) => Reflect.get(options, mark) as SpreadGroup);
}
