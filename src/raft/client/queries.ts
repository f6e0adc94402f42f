/** The reads and watches of a `RaftClient`. Each attempt has the form that its member takes; see `exact-query.ts`. */

import type { LogIndex } from "../../core/types.ts";
import { toSmallText } from "../codec/sizes.ts";
import { fromText, toText } from "../codec/values.ts";
import { codeOf, isRaftError, rejection, type RaftError } from "../errors.ts";
import type { Answered } from "../interfaces/results.ts";
import { decode, malformed } from "../codec/msgpack.ts";
import { decodeResult } from "../protocol/encoded-result.ts";
import { digestOf, exactQuery } from "../codec/exact-query.ts";
import { encodeQuery } from "../protocol/requests.ts";
import { endingWith, Scope } from "../util/scope.ts";
import type { Calls } from "./calls.ts";
import { TwoForms } from "./operation.ts";
import type { ReadOptions } from "./options.ts";

/** Time in milliseconds after which a watch asks again if its member is overloaded. */
const RETRY_MS = 100;

export function read(
  calls: Calls,
  query: unknown,
  options?: ReadOptions,
): Promise<Answered<unknown>> {
  const { plain, text } = encoded(query);
  const forms = new TwoForms(plain, exactQuery(text));
  const accept = (index: LogIndex, value: unknown) =>
    accepted(value, (answer) => ({ index, answer: forms.isExact ? parsed(answer) : answer }));
  return calls.read(forms, accept, options);
}

export function watch(
  calls: Calls,
  query: unknown,
  signal: AbortSignal | undefined,
): AsyncIterableIterator<Answered<unknown>> {
  const { plain, text } = encoded(query);
  const scope = new Scope(calls.settings.clock);
  return endingWith(answersTo(calls, plain, text, scope, signal), scope);
}

async function* answersTo(
  calls: Calls,
  plain: Uint8Array | RaftError,
  text: string,
  scope: Scope,
  given: AbortSignal | undefined,
): AsyncGenerator<Answered<unknown>, void> {
  using watching = scope.endWith(given).endWith(calls.closing);
  const { signal } = watching;
  let seen: string | undefined;
  // A variable of the generator would keep the last answer, which can be large, while the watch waits.
  const next = async (): Promise<Answered<unknown>> => {
    for (;;) {
      const forms = new TwoForms(plain, exactQuery(text, seen));
      const accept = (index: LogIndex, value: unknown) =>
        forms.isExact
          ? accepted(value, (answer) => ({ index, answer: parsed(answer), text: answer as string }))
          : Promise.reject(rejection("RAFT_UNSUPPORTED", NO_WATCH));
      const found = await (seen === undefined
        ? calls.read(forms, accept, { signal })
        : calls.poll(forms, accept, { signal, consistency: "local" }).catch(unlessOverloaded));
      if (found !== undefined) {
        seen = digestOf(found.text);
        return { index: found.index, answer: found.answer };
      }
      await scope.sleep(RETRY_MS);
    }
  };
  try {
    for (;;) yield await next();
  } catch (error) {
    if (!scope.hasEnded) throw error;
  }
}

const NO_WATCH =
  "a watch needs members of replicate or jsonState with quorate 0.5.0 or newer, and without a wrapper around their query";

function unlessOverloaded(error: unknown): undefined {
  if (codeOf(error) !== "RAFT_OVERLOADED") throw error;
}

/** Throws unless one of the forms can hold the query. One that only MessagePack takes, such as an instance of a class, arrives as it would there. */
function encoded(query: unknown): { plain: Uint8Array | RaftError; text: string } {
  let text: string;
  try {
    text = toSmallText("query", query);
  } catch {
    const plain = encodeQuery(query);
    return { plain, text: toText("query", decode(plain)) };
  }
  try {
    return { plain: encodeQuery(query), text };
  } catch (error) {
    if (isRaftError(error, "RAFT_INVALID_COMMAND")) return { plain: error, text };
    throw error;
  }
}

function accepted<Value>(value: unknown, use: (answer: unknown) => Value): Value | Promise<Value> {
  const decoded = decodeResult(value);
  if ("value" in decoded) return use(decoded.value);
  const text = `the answer to the query cannot be sent: ${decoded.problem}`;
  return Promise.reject(rejection("RAFT_QUERY_FAILED", text));
}

function parsed(answer: unknown): unknown {
  if (typeof answer !== "string") throw malformed("answer of a definition");
  return fromText(answer, "trusted");
}
