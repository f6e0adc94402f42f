/** The types of plain data. If the store cannot return a type unchanged, the compiler rejects that type and shows the reason. */

/**
 * A value of the store: a string, a finite number, a boolean, `null`, bytes, a valid `Date`, or an array or plain object of such values. A
 * field that is `undefined` is absent. The empty string and `null` are values, so they differ from a key that does not exist.
 */
export type PlainValue =
  | Primitive
  | Uint8Array
  | Date
  | readonly PlainValue[]
  | { readonly [field: string]: PlainValue | undefined };

type Primitive = string | number | boolean | null;

/**
 * A constraint for type parameters: `Data extends Plain<Data>` accepts the types that come back from the store as they are. Unlike `PlainValue`,
 * it accepts interfaces. It refuses `undefined` in an array, subclasses such as `Buffer`, classes such as `Map`, functions and `bigint`.
 * The type `unknown`, and classes that have only public fields, are checked at run time.
 */
export type Plain<Data> = Checked<Data, never>;

/** Like `Plain`, but also accepts subclasses such as `Buffer`. It is for data whose type is not passed on to the readers. */
export type Writable<Data> = Plain<Data> | Checked<Data, Uint8Array | Date>;

/** Like `Plain`, but for the result of a function, so it also accepts `undefined` and `void`. */
export type PlainResult<Data> = Checked<Data, never, undefined | void>;

/** Makes the compiler reject a type and show `Reason`. No value has this type. */
interface NotPlain<Reason> {
  readonly notPlainData: Reason;
}

/**
 * Checks that `Data` is plain data. `Also` is allowed at any depth, and `Top` only at the top level. Without `infer`, the compiler would
 * report a circular constraint.
 */
type Checked<Data, Also, Top = never> = [Data] extends [infer Each]
  ? unknown extends Each
    ? unknown
    : Fit<Each, Also, Top>
  : never;

type Fit<Data, Also, Top> = Data extends Primitive | Also | Top
  ? Data
  : Data extends Uint8Array
    ? Without<Data, Uint8Array, Data, "a Buffer comes back as a Uint8Array: use that type">
    : Data extends Date
      ? Without<Data, Date, Data, "a subclass of Date comes back as a Date: use that type">
      : Data extends readonly (infer Item)[]
        ? Without<Data, unknown[], readonly Checked<Item, Also>[], "an array has only its items">
        : Data extends undefined | void
          ? NotPlain<"only a field of an object can be undefined: use null">
          : Data extends bigint | symbol | ((...all: never) => unknown)
            ? NotPlain<"a bigint, a symbol or a function cannot be stored">
            : IsInstance<Data> extends true
              ? NotPlain<"a class such as Map, Set, Error or Promise is lost: use an object or an array">
              : {
                  // Symbols are the brands of types.
                  [Field in keyof Data]: Field extends symbol
                    ? Data[Field]
                    : Checked<Data[Field], Also, undefined>;
                };

/** Refuses a type that has more named fields than `Base`. */
type Without<Data, Base, Then, Reason> = keyof Data & string extends keyof Base | `${number}`
  ? Then
  : NotPlain<Reason>;

/** Recognizes built-in classes, errors, and classes with private fields. The methods of other classes are refused as functions. */
type IsInstance<Data> = Data extends
  { readonly [Symbol.toStringTag]: string } | ReadonlySet<unknown>
  ? true
  : [Data, keyof Error] extends [Error, keyof Data]
    ? true
    : { [Field in keyof Data]: Data[Field] } extends Data
      ? false
      : true;
