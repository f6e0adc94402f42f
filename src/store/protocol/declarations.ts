/**
 * The means to declare the commands of the store. Each command is declared once, in the table of its feature. Its type, its check and
 * its encoding follow from this declaration, and the compiler asks for its handler.
 */

import type { FullDiskAdvice } from "../../raft/interfaces/state-machine.ts";
import { anything } from "../../raft/util/check-options.ts";
import type { Rule, Rules } from "../../raft/util/check-options.ts";
import { refined, variants } from "../../raft/codec/rules.ts";
import type { Accepted, Fields } from "../../raft/codec/rules.ts";

/** Everything that clients and members know about a command. */
export interface Declaration<All extends Rules = Rules, Result = unknown> {
  /** The rule of each field. Their order is a part of the format of the log. */
  readonly fields: All;
  /** Returns the problem if fields exclude each other. It only gets fields that follow their rules. */
  readonly problem?: (command: Fields<All>) => string | undefined;
  /** The type of the result. Write `result: resultOf<Type>()`. */
  readonly result: Rule<Result>;
  /** Use `"accept"` if the command removes or moves data, or only adds a small record that ends with a lease. */
  readonly whenDiskIsFull: FullDiskAdvice | ((command: Fields<All>) => FullDiskAdvice);
  /** Whether a member can delay the command for a short time, to write it together with others. Default false. */
  readonly canWait?: boolean;
  /** The first format version that has the command, with the `appended` fields that it uses. Default 1. */
  readonly since?: number | ((command: Fields<All>) => number);
}

/** A table of commands, by their `type`. */
export type Declarations = Readonly<Record<string, Pick<Declaration, "fields" | "result">>>;

/** The commands in a table, or those of some types. */
export type CommandIn<Table extends Declarations, Type extends keyof Table = keyof Table> = {
  [Each in Type]: { readonly type: Each } & Fields<Table[Each]["fields"]>;
}[Type];

/** The results of the commands in a table, or of those of some types. */
export type ResultIn<Table extends Declarations, Type extends keyof Table = keyof Table> = Accepted<
  Table[Type]["result"]
>;

/** Returns the declaration. The compiler infers the types of its fields and of its result. */
export function command<All extends Rules, Result>(
  declaration: Declaration<All, Result>,
): Declaration<All, Result> {
  return declaration;
}

/** Names the type of a result. Results come from members, so they are not checked. */
export function resultOf<Result>(): Rule<Result> {
  return anything as Rule<Result>;
}

/** Returns the declaration of a valid command. */
export function declarationOf(
  table: Declarations,
  { type }: { readonly type: string },
): Declaration {
  return table[type] as Declaration;
}

/** Requires one of the commands in a table. The fields `last` follow those of each command. */
export function commandIn<Table extends Declarations>(
  table: Table,
  last?: Rules,
): Rule<CommandIn<Table>> {
  const all = Object.entries(table).map(
    ([type, { fields }]) => [type, { ...fields, ...last }] as const,
  );
  const rule = refined(variants<Record<string, Rules>>(Object.fromEntries(all)), (given) =>
    declarationOf(table, given).problem?.(given),
  );
  return rule as Rule<CommandIn<Table>>;
}

/** Says whether a valid command goes on while a disk is full. */
export function adviceIn(table: Declarations, given: { readonly type: string }): FullDiskAdvice {
  const { whenDiskIsFull } = declarationOf(table, given);
  return typeof whenDiskIsFull === "string" ? whenDiskIsFull : whenDiskIsFull(given);
}
