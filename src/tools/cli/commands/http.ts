/** `quorate http`: serves the store over HTTP and JSON. */

import { once } from "node:events";
import type { Command } from "commander";
import { messageOf } from "../../../raft/errors.ts";
import { openApiDocument, serveHttp } from "../../../integrations/index.ts";
import type { HttpServer, HttpServerOptions } from "../../../integrations/index.ts";
import { connect } from "../../../index.ts";
import { createToken } from "../../../raft/index.ts";
import { TcpClientLink } from "../../../raft/client/index.ts";
import { lineLogger } from "../../../raft/util/logging.ts";
import { withEnvironment } from "../../../raft/util/environment.ts";
import { itemsIn, secretTextsIn } from "../../../raft/util/typed-text.ts";
import { onReload, RELOAD } from "../../../raft/util/platform.ts";
import {
  clientSettings,
  connecting,
  contentOf,
  credentialsFrom,
  DURATION,
  integerOption,
  itemsOf,
  textOption,
  type ClientSettings,
} from "../arguments.ts";
import { UsageError } from "../failures.ts";
import { abortOn, print, printLog } from "../terminal.ts";

const TIMEOUT = "maximum time for the cluster to answer a call, in milliseconds (default: 5000)";

export function http(command: Command): void {
  connecting(command)
    .description(
      `Serves keys, watches, leases, locks, queues and modules to programs in any language. Each call is POST /v1/NAME with a
JSON object; docs/guides/http.md lists them. The server is a client of the cluster and keeps nothing between requests, so you can run
several behind a load balancer. GET /readyz says whether it reaches a leader.

Without a token, it admits only its own user and root on Linux. Beyond loopback, it needs HTTPS and a token, or --insecure. SIGTERM and Ctrl-C end it after the requests in progress.
${RELOAD} makes it read the files of its secret, its token and its certificates again.`,
    )
    .addOption(
      textOption("--listen <HOST:PORT>", "address of this server").default("127.0.0.1:7180"),
    )
    .addOption(
      textOption(
        "--bearer-file <FILE>",
        'callers must send its text as "Authorization: Bearer TOKEN"',
      ),
    )
    .addOption(textOption("--https-cert <FILE>", "certificate of this server, as PEM"))
    .addOption(textOption("--https-key <FILE>", "its key, as PEM"))
    .addOption(
      textOption(
        "--allowed-hosts <LIST>",
        "without a token: names of this server, other than localhost",
      ),
    )
    .option(
      "--insecure",
      "admit other users without a token, and other hosts without HTTPS or a token",
    )
    .addOption(integerOption("--timeout <MS>", TIMEOUT, DURATION))
    .option("--openapi", "only print the OpenAPI document of all calls")
    .action(async (flags) => {
      if (flags.openapi === true) return print(JSON.stringify(openApiDocument(), undefined, 2));
      const { listen, bearerFile, httpsCert, httpsKey, insecure } = flags;
      if ((httpsCert === undefined) !== (httpsKey === undefined))
        throw new UsageError("HTTPS needs both --https-cert and --https-key");
      const { credentials: _, ...settings } = clientSettings(flags);
      const allowedHosts =
        flags.allowedHosts === undefined
          ? undefined
          : itemsOf("--allowed-hosts", flags.allowedHosts);
      await serve(
        settings,
        { listen, insecure, allowedHosts },
        {
          forCluster: () => asApplication(credentialsFrom(flags)),
          forCallers() {
            const [cert, key] = [
              contentOf("https-cert", httpsCert),
              contentOf("https-key", httpsKey),
            ];
            const tls = cert === undefined || key === undefined ? undefined : { cert, key };
            return { token: bearerIn(bearerFile), tls };
          },
        },
      );
    });
}

function bearerIn(path: string | undefined): string | undefined {
  const content = contentOf("bearer-file", path);
  if (content === undefined) return undefined;
  const items = itemsIn("--bearer-file", content);
  if (items.length === 1) return items[0]?.text;
  const advice = "# begins a comment, and a token with a comma needs quotes";
  throw new UsageError(`--bearer-file must have one token, got ${items.length}: ${advice}`);
}

/** Reads the files of the credentials. Throws `UsageError`. */
interface CredentialFiles {
  forCluster(): ClientSettings["credentials"];
  forCallers(): Pick<HttpServerOptions, "token" | "tls">;
}

/** Serves until SIGINT or SIGTERM arrives. */
async function serve(
  settings: Omit<ClientSettings, "credentials">,
  options: HttpServerOptions,
  files: CredentialFiles,
): Promise<void> {
  const stop = abortOn("SIGINT", "SIGTERM");
  const link = new TcpClientLink(files.forCluster());
  await using client = connect({ ...settings, link });
  const starting = serveHttp(client, { ...options, ...files.forCallers() });
  const reloadAll = (server: HttpServer): void => {
    reload("the cluster", () => link.setCredentials(files.forCluster()));
    reload("callers", () => server.setCredentials(files.forCallers()));
  };
  onReload(() => void starting.then(reloadAll, () => undefined));
  const server = await starting;
  print(`Listening on ${server.url}`);
  if (!stop.aborted) await once(stop, "abort");
  await server.close();
}

/** Reloads credentials. Logs a failure instead of throwing, because the server must survive a missing or half-written file. */
function reload(side: string, load: () => void): void {
  const logger = lineLogger("http", printLog);
  try {
    load();
    logger.info(`has loaded its credentials for ${side}`);
  } catch (error) {
    logger.error(`keeps its former credentials for ${side}: ${messageOf(error)}`);
  }
}

/** Replaces each secret with an application token. All HTTP servers use the name "http", so that they can use each other's leases. */
function asApplication(credentials: ClientSettings["credentials"]): ClientSettings["credentials"] {
  const { secret, tls } = withEnvironment(credentials);
  const all = tls === undefined ? secretTextsIn(String(secret ?? "")) : [];
  if (all.length === 0) return credentials;
  return {
    secret: all.map((each) => {
      // `createToken` reads a list, too.
      const quote = each.includes('"') ? "'" : '"';
      return each.startsWith("quorate-token.") ? each : createToken(quote + each + quote, "http");
    }),
  };
}
