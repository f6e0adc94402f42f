/** Names the holder of a lease for operators. */

/**
 * Returns a text such as `4711@host`. A caller over HTTP has the process 0, and has chosen its whole name. The text is replicated in the reason
 * of a failed job, so a change of it needs a new format version.
 */
export function holderOf(host: string | undefined, process: number | undefined): string {
  return process === 0 ? (host ?? "") : `${process}@${host}`;
}
