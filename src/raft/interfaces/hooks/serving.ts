/** The hook through which a state machine takes part in serving clients. The node never sees it. */

export interface Serving {
  /** Returns whether a payload is the result of `Admission.prepareCommand`. Only members may send such a payload. It must not throw. */
  readonly isPrepared?: ((payload: Uint8Array) => boolean) | undefined;
  /** Returns `RemoteStatus.remark`. */
  readonly remark?: (() => string | undefined) | undefined;
  /** Returns a query that passes its answer through `check`, which can throw, instead of copying it. `outer` may wrap the state machine. */
  readonly checkingAnswer?: (
    outer: { readonly query: unknown },
    query: unknown,
    check: (answer: unknown) => unknown,
  ) => unknown;
  /** Returns what turns an `ExactQuery` into a query whose answer is a text. `parse` gets the client's query. `outer` is as above. */
  readonly exactQueries?: (outer: { readonly query: unknown }) =>
    | {
        queryFor(
          text: string,
          seen: string | undefined,
          parse: (query: unknown) => unknown,
        ): unknown;
      }
    | undefined;
}
