/**
 * Helpers for declaring the commands of the store. Each command is declared once, in the table of its feature. The command's type,
 * validation, encoding and rights are derived from that declaration, and the compiler requires a handler for it.
 */

import type { FullDiskAdvice } from "../../raft/interfaces/state-machine.ts";
import { anything, type Rule, type Rules } from "../../raft/util/check-options.ts";
import { refined, variants, type Accepted, type Fields } from "../../raft/codec/rules.ts";

/** Says who may send a command. `member/command-roles.ts` enforces it. */
export type Role =
  | "anyone"
  /** Anyone, but an application can only use its own leases. A command that can name a lease needs this role, or a stricter one. */
  | "holder"
  /** Like "holder", and the log also names an operator. The command grants a lease, or takes something from its holder. */
  | "owner"
  /** Only operators. The text says what they do, for errors and the log. */
  | { readonly operatorTo: string }
  /** Only the leader. */
  | "member";

/** Common parts of declarations. */
export const KEY_WRITE = { role: "anyone", writes: "key", isData: true } as const;
export const OTHER_DATA = { role: "anyone", writes: "nothing", isData: true } as const;
export const SETTING = { role: "anyone", writes: "nothing", isData: false } as const;
export const OF_HOLDER = { role: "holder", writes: "nothing", isData: false } as const;
export const OF_LEADER = { role: "member", writes: "nothing", isData: false } as const;

/** Everything that clients and members know about a command. */
export interface Declaration<All extends Rules = Rules, Result = unknown> {
  /** The rule of each field. Their order is a part of the format of the log. */
  readonly fields: All;
  /** Returns an error text if fields conflict with each other. It is only called if each field is valid on its own. */
  readonly problem?: (command: Fields<All>) => string | undefined;
  readonly role: Role;
  /**
   * The keys that the command can change, apart from those that expire: none, the one in its field `key`, or those of these operations. If
   * the keys are in other fields, return an operation for each write, such as `{ type: "put", key: command.target }`.
   */
  readonly writes: "nothing" | "key" | ((command: Fields<All>) => readonly { type: string }[]);
  /** Returns the further keys on which its result depends. */
  readonly reads?: (command: Fields<All>) => readonly { readonly key: string }[];
  /** Whether the command is a sign of data. If not, even an unused service sends it, and a log with only such commands can be set aside. */
  readonly isData: boolean | ((command: Fields<All>) => boolean);
  /**
   * The precedence of the command in a busy client. Each level includes those before it.
   *
   * - `"vital"`: An overload does not refuse it, because a lock or a job would stay taken.
   * - `"internal"`: Its result never reaches application code, so it does not wait for a turn in the event loop.
   * - `"urgent"`: It passes all other commands.
   */
  readonly priority?: "vital" | "internal" | "urgent";
  /** The type of the result. Write `result: resultOf<Type>()`. */
  readonly result: Rule<Result>;
  /**
   * Treatment of the command while a disk is full. Use `"accept"` if the command removes or moves data, or only adds a small record that
   * ends with a lease.
   */
  readonly whenDiskIsFull: FullDiskAdvice | ((command: Fields<All>) => FullDiskAdvice);
  /** Whether a member can delay the command for a short time, to write it together with others. Default false. */
  readonly canWait?: boolean;
  /** The lowest format version that supports the command and the later fields that it uses. Default 1. */
  readonly since?: number | ((command: Fields<All>) => number);
}

/** A table of commands, by their `type`. */
export type Declarations = Readonly<Record<string, Pick<Declaration, "fields" | "result">>>;

/** The union of the commands in a table. `Type` narrows it to some command types. */
export type CommandIn<Table extends Declarations, Type extends keyof Table = keyof Table> = {
  [Each in Type]: { readonly type: Each } & Fields<Table[Each]["fields"]>;
}[Type];

/** The union of the results of the commands in a table. `Type` narrows it to some command types. */
export type ResultIn<Table extends Declarations, Type extends keyof Table = keyof Table> = Accepted<
  Table[Type]["result"]
>;

/** Declares a command. Returns its argument unchanged, so that the compiler infers the types of the fields and of the result. */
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

/** Returns a rule that accepts any command in a table. */
export function commandIn<Table extends Declarations>(table: Table): Rule<CommandIn<Table>> {
  const all = Object.entries(table).map(([type, { fields }]) => [type, fields] as const);
  const rule = refined(variants<Record<string, Rules>>(Object.fromEntries(all)), (given) =>
    declarationOf(table, given).problem?.(given),
  );
  return rule as Rule<CommandIn<Table>>;
}

/** Returns how to treat a valid command while a disk is full. */
export function adviceIn(table: Declarations, given: { readonly type: string }): FullDiskAdvice {
  const { whenDiskIsFull } = declarationOf(table, given);
  return typeof whenDiskIsFull === "string" ? whenDiskIsFull : whenDiskIsFull(given);
}
