/** A client for any process. It finds the leader, and a transaction that it retries takes effect once. */

import { RaftClient } from "quorate/raft/client";
import type { CallOptions } from "quorate/raft/client";
import { newStamp } from "./functions.ts";
import { encodeCommand } from "./state-machine.ts";
import type { Args, Result, Row, SqliteStateMachine } from "./state-machine.ts";

/** The call has failed, and has changed nothing. `code` is SQLite's, or `REFUSED`. */
export class SqlError extends Error {
  readonly code: string;

  constructor(code: string, message: string) {
    super(message);
    this.code = code;
  }
}

export function connect(endpoints: readonly string[]) {
  const client = RaftClient.connect<SqliteStateMachine>({ endpoints, stateMachine: "sqlite" });
  return {
    /** Runs a transaction. Resolves with the rows of its last statement, when a majority has it on disk. */
    async run(name: string, args: Args = {}, options?: CallOptions): Promise<Row[]> {
      return rowsOf((await client.propose(encodeCommand({ ...newStamp(), name, args }), options)).result);
    },
    /** Runs a query, which sees every transaction that was acknowledged before. */
    async query(name: string, args: Args = {}, options?: CallOptions): Promise<Row[]> {
      return rowsOf((await client.read({ name, args }, options)).answer);
    },
    close: () => client.close(),
  };
}

function rowsOf(result: Result): Row[] {
  if ("code" in result) throw new SqlError(result.code, result.message);
  return result.rows;
}
