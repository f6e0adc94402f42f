/** `connect`: a client of the store, for a program without a member. */

import { Client, type ClientOptions } from "../client/client.ts";
import { TcpClientLink, type TcpClientLinkOptions } from "../../raft/transport/tcp-client.ts";
import type { Credentials } from "../../raft/transport/authentication.ts";
import { isObject } from "../../raft/util/objects.ts";
import { throwIfInvalid } from "../../raft/util/check-options.ts";

/** Options of `connect`. `endpoints` is required. */
export interface ConnectOptions
  extends ClientOptions, Pick<TcpClientLinkOptions, "secret" | "tls" | "clusterName"> {}

/** The client of the store that `connect` returns. */
export interface Connected extends Client {
  /**
   * Replaces the token, the secret or the certificates. Calls are not interrupted. Invalid credentials reject with `RAFT_INVALID_OPTION`
   * and change nothing.
   */
  setCredentials(changes: Credentials): Promise<void>;
}

const OWN_LINK =
  "setCredentials does not work with the option link: change the credentials of your link";

/**
 * Returns a client of a cluster. Pass one `host:port` address, a list of addresses, or an options object. The client connects on its first
 * call. Without the options `secret` and `tls`, the client uses the secret or token in `QUORATE_SECRET_FILE` or `QUORATE_SECRET`. Throws
 * `RAFT_INVALID_OPTION`.
 */
export function connect(options: string | readonly string[] | ConnectOptions): Connected {
  const isShort = !isObject(options) || Array.isArray(options);
  const given = isShort ? { endpoints: options } : options;
  const { secret, tls, clusterName, ...rest } = given as ConnectOptions;
  if (rest.link !== undefined && (secret ?? tls ?? clusterName) !== undefined)
    throwIfInvalid(["link excludes secret, tls and clusterName"]);
  const link = rest.link ?? new TcpClientLink({ secret, tls, clusterName, clock: rest.clock });
  return Object.assign(Client.connect({ ...rest, link }), {
    setCredentials: (changes: Credentials) =>
      new Promise<void>((resolve) => {
        if (link === rest.link) throwIfInvalid([OWN_LINK]);
        resolve((link as TcpClientLink).setCredentials(changes));
      }),
  });
}
