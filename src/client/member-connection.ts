/** A connection to one member, for requests that must not be repeated at another one: those for backups and for bug reports. */

import { rejection } from "../errors.ts";
import type { RaftError } from "../errors.ts";
import type { Clock } from "../interfaces/clock.ts";
import type { ClientLink } from "../interfaces/transport.ts";
import { ClientConnection } from "./connection.ts";
import type { ClientResponse, DoneResponse } from "../protocol/responses.ts";
import type { RequestBody } from "../protocol/requests.ts";
import { Scope } from "../util/scope.ts";

interface Waiting {
  resolve(response: DoneResponse): void;
  reject(error: RaftError): void;
}

export interface MemberConnection {
  /** Rejects with the error of the member, or with that of the connection. */
  request(body: RequestBody): Promise<DoneResponse>;
  close(): void;
}

/** Rejects with an error of the link, or with `RAFT_TIMEOUT` if an answer takes longer than `timeoutMs`. */
export async function connectToMember(
  link: ClientLink,
  address: string,
  { clock, timeoutMs }: { readonly clock: Clock; readonly timeoutMs: number },
): Promise<MemberConnection> {
  let lost: RaftError | undefined;
  const events = {
    onResponse(waiting: Waiting, response: ClientResponse): void {
      if (response.type === "done") waiting.resolve(response);
      else waiting.reject(response.error);
    },
    onFrameEnd: () => undefined,
    onCluster: () => undefined,
    onLost(unanswered: readonly Waiting[], error: RaftError): void {
      lost = error;
      for (const waiting of unanswered) waiting.reject(error);
    },
  };
  const connection = new ClientConnection<Waiting>(events, clock, timeoutMs);
  const attempt = new Scope(clock).endAfter(timeoutMs);
  await connection.open(link, address, attempt).finally(() => attempt.dispose());
  return {
    request: (body) =>
      new Promise((resolve, reject) => {
        if (lost !== undefined) return reject(lost);
        connection.send([{ owner: { resolve, reject }, body }]);
      }),
    close: () => connection.close(rejection("RAFT_STOPPED", "the connection was closed")),
  };
}
