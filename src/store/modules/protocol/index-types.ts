/** The types with which an application declares and reads indexes. They let the compiler check the names of fields and the types of values. */

import type { RangePage } from "../../keys/protocol/ranges.ts";

/** A value that can be in an index. Values of different types sort in this order: booleans, dates, numbers, strings. */
export type IndexValue = string | number | boolean | Date;

/** The type of an index: its kind, and the types of its fields in their order. */
export interface IndexType<Kind = "index" | "unique" | "count", Values = readonly unknown[]> {
  readonly kind: Kind;
  readonly values: Values;
}

/** The names of the fields that can hold an `IndexValue`. In a union, one of the types must have the field. */
export type FieldOf<Value> = Value extends readonly unknown[] | Uint8Array | IndexValue
  ? never
  : {
      [Field in keyof Value & string]: [ValueOf<Value, Field>] extends [never] ? never : Field;
    }[keyof Value & string];

type ValueOf<Value, Field> = Value extends unknown
  ? Field extends keyof Value
    ? unknown extends Value[Field]
      ? IndexValue
      : Extract<Value[Field], IndexValue>
    : never
  : never;

/** One index under its name, with the types of its fields. A row whose first field is missing or `null` is not in the index. */
export type NamedIndex<Name extends string, Kind, Value, Fields> = Record<
  Name,
  IndexType<Kind, { [At in keyof Fields]: ValueOf<Value, Fields[At]> }>
>;

/** Selects rows in the order of an index. A missing field sorts last, and matches no `start` or `end`. Rows with equal fields sort by their keys. */
export type IndexScanOptions<Values = readonly IndexValue[]> = Bounds<Values> & {
  /** The value of `next` in the previous page. The cursor of another index, or of another `equal`, is refused. */
  readonly after?: string | undefined;
  /** Whether the rows come in descending order. Default false. */
  readonly reverse?: boolean | undefined;
};

/** Selects a page of rows in the order of an index. */
export type IndexRangeOptions<Values = readonly IndexValue[]> = IndexScanOptions<Values> & {
  /** Maximum number of rows in the page, from 1 to 1000. Default 100. */
  readonly limit?: number | undefined;
};

/**
 * A union with one member for each number of fields that `equal` can fix. Without `start` and `end`, that number need not be known, so a
 * filter can be optional.
 */
type Bounds<
  Values,
  Equal extends readonly unknown[] = [],
  Shorter = undefined,
> = Values extends readonly [infer Next, ...infer Rest]
  ? Bound<Readonly<Equal>, Next> | Bounds<Rest, [...Equal, Next], Shorter | Readonly<Equal>>
  : Values extends readonly []
    ? Partial<Bound<Shorter | Readonly<Equal>, never>>
    : Partial<Bound<Values, IndexValue>>;

type Bound<Equal, Next> = {
  /** Lowest value of the field after those in `equal`, inclusive. */
  readonly start?: Next | undefined;
  /** Upper end for the field after those in `equal`, exclusive. */
  readonly end?: Next | undefined;
} & ([Equal] extends [readonly []] ? Partial<Fixed<Equal>> : Fixed<Equal>);

interface Fixed<Equal> {
  /** The values of the first fields of the index. */
  readonly equal: Equal;
}

/** A row of a table. */
export interface Row<Value> {
  readonly key: string;
  readonly value: Value;
}

/** The methods that list the rows of an index. `Rest` are their further parameters. */
export interface IndexRanges<Value, Values, Rest extends readonly unknown[] = []> {
  /** Resolves with a page of rows. Its `next` is an opaque text that is safe in a URL, and stays valid if its row is deleted. */
  range(range?: IndexRangeOptions<Values>, ...rest: Rest): Promise<RangePage<Row<Value>>>;
  /** Iterates over all rows in the range. */
  scan(range?: IndexScanOptions<Values>, ...rest: Rest): AsyncIterableIterator<Row<Value>>;
}

type Found<Kind, Value> = Kind extends "count" ? number : Row<Value> | undefined;

/** The indexes of a table in a command: `get` returns the row with these unique values, or the number of rows with these values. */
export type CommandIndexes<Value, All> = {
  readonly [Name in keyof All]: All[Name] extends IndexType<
    infer Kind extends "unique" | "count",
    infer Values extends readonly unknown[]
  >
    ? { get(...values: Values): Found<Kind, Value> }
    : unknown;
};

/** The indexes of a table in a query. */
export type QueryIndexes<Value, All> = CommandIndexes<Value, All> & RangesOf<Value, All, []>;

/** The indexes of a table in a client. Each method takes `Options` as a last argument. */
export type ClientIndexes<Value, All, Options> = RangesOf<Value, All, [options?: Options]> & {
  readonly [Name in keyof All]: All[Name] extends IndexType<
    infer Kind extends "unique" | "count",
    infer Values extends readonly unknown[]
  >
    ? { get(...values: [...Values, options?: Options]): Promise<Found<Kind, Value>> }
    : unknown;
};

type RangesOf<Value, All, Rest extends readonly unknown[]> = {
  readonly [Name in keyof All]: All[Name] extends IndexType<"index" | "unique", infer Values>
    ? IndexRanges<Value, Values, Rest>
    : unknown;
};
