/** Creates the clients of a cluster, in the benchmark and in its child processes. */

import type { Credentials, Client, ClientOptions } from "../../src/index.ts";
import { clientsOf, importFrom } from "./build.ts";

/** Settings for the clients of a cluster. They must survive JSON, so certificates are texts. */
export interface Access {
  /** Folder of the build of the clients. */
  readonly folder: string;
  readonly endpoints: readonly string[];
  readonly credentials: Credentials;
  /** For each address of a `LongLine`, that of the member behind it. Members name the former when they redirect a client. */
  readonly shortcuts?: Readonly<Record<string, string>> | undefined;
  /** All keys of a load begin with this text. */
  readonly prefix?: string;
}

export type NewClient = (options?: Partial<ClientOptions>) => Client;

/** Returns the argument of `Child.withAccess` in the child. */
export function givenAccess(): Access {
  return JSON.parse(process.env["BENCH_ACCESS"] ?? "") as Access;
}

export async function clientsFor(access: Access): Promise<NewClient> {
  const { folder, endpoints, credentials, shortcuts } = access;
  const connect = await clientsOf(folder);
  if (shortcuts === undefined)
    return (options) => connect({ endpoints, ...credentials, ...options });
  const { TcpClientLink: Link } = await importFrom(folder, "quorate/raft/client");
  return (options) => {
    const tcp = new Link(credentials);
    const link: ClientOptions["link"] = {
      connect: (address, ...rest) => tcp.connect(shortcuts[address] ?? address, ...rest),
      close: () => tcp.close(),
    };
    return connect({ endpoints, link, ...options });
  };
}
