/** Yields the chunks of a snapshot, as `restore` takes them. */
export async function* inTurn(chunks: readonly Uint8Array[]): AsyncGenerator<Uint8Array> {
  yield* chunks;
}
