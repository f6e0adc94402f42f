/** Runs a command that calls a cluster: connects, prints text or JSON, sets the exit code and closes the client. */

import { isRaftError, type RaftError } from "../../raft/errors.ts";
import { TcpClientLink } from "../../raft/client/index.ts";
import { clientSettings, type ClientFlags } from "./arguments.ts";
import { describeFailure, Exit, exitCodeOf, withCause } from "./failures.ts";
import { print, printError, printValue } from "./terminal.ts";

/** The result of a command. */
export interface Answer {
  /** Printed with `--json`, instead of `text` and `problem`. */
  readonly json: unknown;
  readonly text?: string | undefined;
  /** A negative result. It is printed to the standard error instead of `text`, and the exit code is 1. */
  readonly problem?: string | undefined;
  /** A stored value. A pipe or a file gets it unchanged, instead of `text`. */
  readonly exact?: string | Uint8Array;
  readonly exitCode?: number;
}

/** Creates a client. */
type Connect<Client> = (options: {
  readonly endpoints: readonly string[];
  readonly timeoutMs: number;
  readonly link: TcpClientLink;
}) => Client;

/** Returns a remark that follows the error of a call, and the exit code. */
type Explain = (
  error: RaftError,
) => { readonly remark: string; readonly exitCode: number } | undefined;

/**
 * Connects, runs `work` and prints its answer. If `work` prints its own output, it must resolve with `undefined`. Rejects with `Exit`
 * unless the exit code is 0.
 */
export async function call<Client extends { close(): Promise<void> }>(
  flags: ClientFlags,
  connect: Connect<Client>,
  work: (client: Client) => Promise<Answer | undefined>,
  explain: Explain = explainUnknownWrite,
): Promise<void> {
  const { credentials, ...options } = clientSettings(flags);
  const client = connect({ ...options, link: new TcpClientLink(credentials) });
  let answer: Answer | undefined;
  try {
    answer = await work(client);
  } catch (error) {
    answer = failureOf(error, explain);
  } finally {
    await client.close();
  }
  if (answer === undefined) return;
  const { json, text, exact, problem, exitCode = problem === undefined ? 0 : 1 } = answer;
  if (flags.json) print(JSON.stringify(json));
  else if (problem !== undefined) printError(problem);
  else if (text !== undefined) printValue(text, exact);
  if (exitCode !== 0) throw new Exit(exitCode);
}

function failureOf(error: unknown, explain: Explain): Answer {
  if (!isRaftError(error)) throw error;
  const { code, outcome } = error;
  const { remark, exitCode = exitCodeOf(error) } = explain(error) ?? {};
  return {
    json: { error: { code, message: withCause(error), outcome } },
    problem: describeFailure(error) + (remark === undefined ? "" : `\n${remark}`),
    exitCode,
  };
}

function explainUnknownWrite({ outcome }: RaftError): ReturnType<Explain> {
  const remark =
    "The outcome is unknown: the write may have been applied, or may still be applied later.";
  return outcome === "unknown" ? { remark, exitCode: 1 } : undefined;
}
