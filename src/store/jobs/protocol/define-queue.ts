/** Defines queues: their names, and the types or schemas of their data. */

import { throwIfInvalid } from "../../../raft/util/check-options.ts";
import { queueRule } from "./job-operations.ts";
import type { Plain, PlainResult } from "../../protocol/plain-types.ts";
import { parserOf } from "../../modules/protocol/rows.ts";
import type { InputOf, OutputOf, Parse, StandardSchema } from "../../../raft/util/schemas.ts";

declare const DATA: unique symbol;

declare const RESULT: unique symbol;

declare const OUTPUT: unique symbol;

declare const SIGNALS: unique symbol;

declare const INPUT: unique symbol;

/** The signals of a queue that declares none: any name, with any data. */
export type AnySignals = Readonly<Record<string, unknown>>;

/** Carries the type of the data for each name of a signal. The property exists only for type checking. */
export interface WithSignals<Signals> {
  readonly [SIGNALS]?: Signals;
}

/** Carries the type of the data that a queue accepts. The property exists only for type checking. */
export interface WithInput<Input> {
  readonly [INPUT]?: Input;
}

/**
 * A queue's name, with the types of its job data and results. `Output` is the type that handlers receive after the schema has parsed the
 * data.
 */
export interface QueueDefinition<
  Data,
  Result = unknown,
  Output = Data,
  Signals = AnySignals,
> extends WithSignals<Signals> {
  readonly name: string;
  /** Carries the type of the job data. Like `[RESULT]` and `[OUTPUT]`, this property exists only for type checking. */
  readonly [DATA]: (data: Data) => Data;
  readonly [RESULT]: Result;
  readonly [OUTPUT]: Output;
  /** @internal */
  readonly parse?: Parse | undefined;
}

/** The definition of a queue whose jobs have the type `Data`, with any input and result types for its handlers. */
export type QueueOf<Data> = QueueDefinition<Data, unknown, unknown, unknown>;

/** The definition of a queue that accepts this data, and perhaps other data. */
export interface QueueFor<Data> {
  readonly name: string;
  readonly [DATA]: (data: Data) => unknown;
}

/** The name or the definition of a queue or a topic, with any type of data. */
export type Named = string | { readonly name: string; readonly parse?: Parse | undefined };

/**
 * Defines a queue. Use the result instead of the queue's name, so that the compiler checks the data of its jobs. With a second type
 * argument, the compiler also checks what handlers return. A third one lists the signals of its workflows, such as
 * `{ paid: { cents: number } }`. Throws `RAFT_INVALID_OPTION`.
 *
 * ```ts
 * const mail = defineQueue<{ order: number }>("mail");
 * await db.queue(mail).enqueue({ order: 7 });
 * ```
 */
export function defineQueue<
  Data extends Plain<Data>,
  Result extends PlainResult<Result> = unknown,
  Signals extends Plain<Signals> = AnySignals,
>(name: string): QueueDefinition<Data, Result, Data, Signals>;
/**
 * Defines a queue whose data is checked by a schema. A job with invalid data is rejected with `RAFT_INVALID_COMMAND` and `issues`. The
 * queue stores the input of the schema. The worker checks the data again and passes the schema's output to the handler. If this second
 * check fails, the job is parked until a worker accepts its data.
 */
export function defineQueue<
  Schema extends StandardSchema,
  Result extends PlainResult<Result> = unknown,
  Signals extends Plain<Signals> = AnySignals,
>(
  name: string,
  schema: WithPlainInput<Schema>,
): QueueDefinition<InputOf<Schema>, Result, OutputOf<Schema>, Signals>;
export function defineQueue(name: string, schema?: StandardSchema): Named {
  throwIfInvalid(queueRule("the name of a queue", name));
  return Object.freeze({ name, parse: parserOf(schema) });
}

/** Requires a schema whose input is plain data. An intersection type would be too deep for TypeScript 5 with any ArkType schema. */
type WithPlainInput<Schema extends StandardSchema> = [InputOf<Schema>] extends [
  Plain<InputOf<Schema>>,
]
  ? Schema
  : StandardSchema<Plain<InputOf<Schema>>, unknown>;
