/** Links to a run. Everything is in the fragment, so no server sees it. A link is untrusted input. */

import type { Schedule } from "../simulator/schedule/schedule.ts";
import { refusalOf } from "./schedules.ts";

export const MAX_LINK_CHARACTERS = 32_000;
const MAX_SCHEDULE_BYTES = 256_000;

export interface Shared {
  /** The version of the package that has made the link. */
  readonly version: string;
  /** The id of a known bug that is switched on. */
  readonly bug: string | undefined;
  readonly timeUs: number;
  readonly schedule: Schedule;
  readonly story?: Story;
}

/** The origin of a run: a lesson with the step at which the visitor has taken over, or a known bug that is switched off. */
interface Story {
  readonly lesson: string | undefined;
  readonly step: number | undefined;
  readonly bug: string | undefined;
}

/** Returns the fragment of a link, without `#`. */
export async function fragmentOf({
  version,
  bug,
  timeUs,
  schedule,
  story,
}: Shared): Promise<string> {
  const stream = new Blob([JSON.stringify(schedule)]).stream();
  const packed = new Response(stream.pipeThrough(new CompressionStream("deflate")));
  const bytes = new Uint8Array(await packed.arrayBuffer());
  const base64 = btoa(Array.from(bytes, (byte) => String.fromCodePoint(byte)).join(""));
  const run = base64.replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "");
  const { lesson: from, step, bug: off } = story ?? {};
  const fields = Object.entries({ v: version, bug, off, from, step, t: Math.ceil(timeUs), run });
  const given = fields.filter(([, value]) => value !== undefined);
  return new URLSearchParams(given.map(([name, value]) => [name, String(value)])).toString();
}

/** Reads a fragment. Rejects with a `RangeError` that says why, if it is damaged or beyond the limits. */
export async function sharedIn(fragment: string): Promise<Shared> {
  if (fragment.length > MAX_LINK_CHARACTERS)
    throw new RangeError(`it has more than ${MAX_LINK_CHARACTERS} characters`);
  const fields = new URLSearchParams(fragment);
  let found: unknown;
  try {
    found = JSON.parse(await unpacked(fields.get("run") ?? "", MAX_SCHEDULE_BYTES));
  } catch (cause) {
    if (cause instanceof RangeError) throw cause;
    throw new RangeError("it is damaged, or a part of it is missing", { cause });
  }
  const refusal = refusalOf(found);
  if (refusal !== undefined) throw new RangeError(refusal);
  const schedule = found as Schedule;
  const timeUs = Math.min(Math.max(0, Number(fields.get("t")) || 0), schedule.durationMs * 1000);
  const version = (fields.get("v") ?? "unknown").slice(0, 20);
  const [bug, off, from] = ["bug", "off", "from"].map((name) => fields.get(name) ?? undefined);
  const story = { lesson: from, step: Number(fields.get("step")) || 0, bug: off };
  return { version, bug, timeUs, schedule, ...((from ?? off) !== undefined && { story }) };
}

/** Returns the text in deflated base64url. Rejects with a `RangeError` as soon as it exceeds `maxBytes`. */
export async function unpacked(text: string, maxBytes: number): Promise<string> {
  const binary = atob(text.replaceAll("-", "+").replaceAll("_", "/"));
  const bytes = Uint8Array.from(binary, (character) => character.charCodeAt(0));
  const stream = new Blob([bytes]).stream().pipeThrough(new DecompressionStream("deflate"));
  const reader = stream.getReader();
  const decoder = new TextDecoder();
  let [result, size] = ["", 0];
  for (let part = await reader.read(); !part.done; part = await reader.read()) {
    size += part.value.length;
    if (size > maxBytes) throw new RangeError(`it unpacks to more than ${maxBytes} bytes`);
    result += decoder.decode(part.value, { stream: true });
  }
  return result;
}
