/** Options that several commands share, and their parsers. An invalid value causes a `UsageError` that names the option and the value. */

import { existsSync, readFileSync } from "node:fs";
import { createSecureContext } from "node:tls";
import { Option, type Command } from "commander";
import { valueFromJson, type PlainValue } from "../../index.ts";
import { codeOf, messageOf, RaftError } from "../../raft/errors.ts";
import type { Credentials, TlsOptions } from "../../raft/index.ts";
import { readMemberInfo } from "../../replicate/member/member-info.ts";
import { DEFAULT_FOLDER, folderIn } from "../../replicate/member/options.ts";
import { expectedAddress, isReachable } from "../../raft/util/address.ts";
import { itemsIn, pathIn, textsIn, valueIn } from "../../raft/util/typed-text.ts";
import { UsageError } from "./failures.ts";

/** First port of a cluster that `start` runs, and of the endpoints that clients use by default. */
export const DEFAULT_BASE_PORT = 7101;
export const DEFAULT_ENDPOINTS: readonly string[] = [0, 1, 2].map(
  (offset) => `127.0.0.1:${DEFAULT_BASE_PORT + offset}`,
);

const DEFAULT_CLUSTER_NAME = "quorate";

const DEFAULT_TIMEOUT_MS = 5000;

/** Bounds of a duration in milliseconds. */
export const DURATION = { min: 1, max: 86_400_000 } as const;

type TlsFlags = { readonly [Flag in "tlsCert" | "tlsKey" | "tlsCa"]?: string | undefined };
type CredentialFlags = TlsFlags & { readonly secretFile?: string | undefined };
type ConnectionFlags = CredentialFlags & { readonly endpoints?: string };

/** Values of the options that `asClient` declares. */
export type ClientFlags = ConnectionFlags & { readonly timeout?: number; readonly json?: true };

/** Settings for connections to the members. `connect` checks the endpoints. */
export interface ClientSettings {
  readonly endpoints: readonly string[];
  readonly timeoutMs: number;
  readonly credentials: Credentials;
}

/** An option whose value is converted to `Value`. */
type Parsed<Flags extends string, Value, Default = undefined> = Option<
  Flags,
  undefined,
  Default,
  Value
>;

/** Declares the options that say how to reach a cluster. They can also be set in the environment. */
export function connecting(command: Command): Command<[], ConnectionFlags> {
  const endpoints = `addresses of the members: host:port,host:port,...; by default those of the service that runs with the folder ${DEFAULT_FOLDER} or QUORATE_DATA, or QUORATE_DISCOVER, or else those of "quorate start", ${DEFAULT_ENDPOINTS.join(",")}`;
  const ca = "for TLS: certificate of the authority that has signed those of the members, as PEM";
  return command
    .hook("preAction", () => {
      // Templates of deployments produce empty variables, which count as unset. An empty option is a mistake.
      if (command.getOptionValueSource("endpoints") !== "env") return;
      command.setOptionValue("endpoints", valueIn(process.env["QUORATE_ENDPOINTS"]));
    })
    .addOption(new Option("--endpoints <LIST>", endpoints).env("QUORATE_ENDPOINTS"))
    .addOption(secretFileOption("the secret of the cluster, or a token"))
    .addOption(
      new Option("--tls-cert <FILE>", "for TLS: certificate of this client, as PEM").env(
        "QUORATE_TLS_CERT",
      ),
    )
    .addOption(new Option("--tls-key <FILE>", "for TLS: its key, as PEM").env("QUORATE_TLS_KEY"))
    .addOption(new Option("--tls-ca <FILE>", ca).env("QUORATE_TLS_CA"));
}

/** Declares the options of a command that calls a cluster and prints the result. */
export function asClient(command: Command, otherTimeout = ""): Command<[], ClientFlags> {
  return connecting(command).addOption(timeoutOption(otherTimeout)).option("--json", "print JSON");
}

export function secretFileOption(content: string): Option<"--secret-file <FILE>"> {
  return new Option(
    "--secret-file <FILE>",
    `file with ${content} (default: the file in QUORATE_SECRET_FILE, or else the value of QUORATE_SECRET)`,
  );
}

/** Returns the option `--timeout`. `other` is appended to the default value in the help text. */
export function timeoutOption(other = ""): Parsed<"--timeout <MS>", number> {
  const text = `maximum duration of the command in milliseconds (default: ${DEFAULT_TIMEOUT_MS}${other})`;
  return integerOption("--timeout <MS>", text, DURATION);
}

export function clusterNameOption(): Parsed<"--cluster-name <NAME>", string, string> {
  const text = "name of the cluster; members with another one are refused";
  return textOption("--cluster-name <NAME>", text).default<string>(DEFAULT_CLUSTER_NAME);
}

/** Returns an option for an integer within bounds. */
export function integerOption<Flags extends string>(
  flags: Flags,
  description: string,
  { min, max = Number.MAX_SAFE_INTEGER }: { readonly min: number; readonly max?: number },
): Parsed<Flags, number> {
  const option = new Option(flags, description);
  return option.argParser((text) => {
    const value = Number(text);
    if (/^\d+$/.test(text) && value >= min && value <= max) return value;
    throw new UsageError(
      `${option.long} must be an integer from ${min} to ${max}, got ${JSON.stringify(text)}`,
    );
  });
}

/** Returns an option for a name or a path. Without the check, `--data $UNSET --insecure` would create the folder "--insecure". */
export function textOption<Flags extends string>(
  flags: Flags,
  description: string,
): Parsed<Flags, string> {
  const option = new Option(flags, description);
  return option.argParser((text) => {
    if (text !== "" && !text.startsWith("--")) return text;
    throw new UsageError(`${option.long} needs a value, got ${JSON.stringify(text)}`);
  });
}

/** Returns the option `--data`. */
export function dataOption(description: string): Parsed<"--data <DIR>", string> {
  return new Option("--data <DIR>", description).argParser((text) => {
    const path = text.startsWith("--") ? undefined : pathIn("--data", text);
    if (path !== undefined) return path;
    throw new UsageError(`--data needs a value, got ${JSON.stringify(text)}`);
  });
}

/** Checks the operand of a command that writes or reads a file. */
export function fileFrom(path: string): string {
  if (path !== "") return path;
  throw new UsageError("FILE must not be empty");
}

/** Throws `RAFT_INVALID_OPTION` if there is a file at `path`. */
export function assertAbsent(path: string): void {
  if (existsSync(path))
    throw new RaftError("RAFT_INVALID_OPTION", `${path} exists: use --force to replace it`);
}

/** Parses the members in `id=host:port,...`. `RaftNode.start` checks for duplicates. */
export function peers(text: string): readonly { readonly id: string; readonly address: string }[] {
  return itemsOf("--peers", text).map((item) => {
    const [, id, address = ""] = /^([^=]+)=(.*)$/.exec(item) ?? [];
    if (id !== undefined && isReachable(address)) return { id, address };
    const expected = "a list of id=host:port with ports from 1 to 65535";
    throw new UsageError(`--peers must be ${expected}, got ${JSON.stringify(item)}`);
  });
}

/** Parses the addresses in `host:port,...`. `name` stands for them in the error. */
export function addresses(name: string, text: string): readonly string[] {
  return itemsOf(name, text).map((item) => {
    if (isReachable(item)) return item;
    throw new UsageError(`${name} must be ${expectedAddress(item)}, got ${JSON.stringify(item)}`);
  });
}

/** Returns the items of a list, which must not be empty. `name` stands for the list in the error. */
export function itemsOf(name: string, text: string): readonly string[] {
  const items = textsIn(name, text);
  if (items.length > 0) return items;
  throw new UsageError(`${name} needs a value, got ${JSON.stringify(text)}`);
}

export function clientSettings(flags: ClientFlags): ClientSettings {
  const { endpoints, timeout = DEFAULT_TIMEOUT_MS } = flags;
  return {
    endpoints: endpoints === undefined ? defaultEndpoints() : itemsOf("--endpoints", endpoints),
    timeoutMs: timeout,
    credentials: credentialsFrom(flags),
  };
}

function defaultEndpoints(): readonly string[] {
  const discover = valueIn(process.env["QUORATE_DISCOVER"]);
  return (
    embeddedEndpoints() ?? (discover ? addresses("QUORATE_DISCOVER", discover) : DEFAULT_ENDPOINTS)
  );
}

/** If a member of `embed` or `replicate` is running in the default data folder, returns the addresses of its cluster. Otherwise returns `undefined`. */
function embeddedEndpoints(): readonly string[] | undefined {
  const info = readMemberInfo(folderIn(process.env));
  if (info === undefined) return undefined;
  try {
    // The signal 0 only checks that the process exists.
    process.kill(info.pid, 0);
  } catch (error) {
    if (codeOf(error) === "ESRCH") return undefined;
  }
  return [
    info.address,
    ...info.members.filter(({ id }) => id !== info.id).map(({ address }) => address),
  ];
}

/** Reads the credential files. If no file is given, the transport and the link take the credentials from the environment. */
export function credentialsFrom(flags: CredentialFlags): Credentials {
  return { secret: contentOf("secret-file", flags.secretFile), tls: tlsFrom(flags) };
}

/** Reads a text file. The error does not contain the path, because a user may pass the secret itself by mistake. */
export function contentOf(option: string, given: string | undefined): string | undefined {
  if (given === undefined) return undefined;
  const path = pathIn(`--${option}`, given) ?? "";
  try {
    return readFileSync(path, "utf8");
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    throw new UsageError(`--${option} must be the path of a file that can be read, got ${code}`);
  }
}

/** Reads the file of revoked names. Refuses an item that would match no name, because its owner would keep access. */
export function revokedIn(path: string | undefined): readonly string[] | undefined {
  const content = contentOf("revoked-file", path);
  if (content === undefined) return undefined;
  // A line can also be one name with a comma, as in a certificate.
  const lines = content.match(/^[\w.@ -]+(?:,[\w.@ -]+)+$/gm) ?? [];
  const names = itemsIn("--revoked-file", content).map(({ text, line, isQuoted }) => {
    const isName = isQuoted ? text !== "" : /^[\w.@-]+$/.test(text);
    if (isName && !text.includes("quorate-token.")) return text;
    const form = "names with letters, digits and _.@-, and not tokens";
    const advice =
      "separate names with commas, begin a comment with #, and put other names in quotes";
    throw new UsageError(`line ${line} of --revoked-file must have ${form}: ${advice}`);
  });
  return [...names, ...lines.map((line) => line.trim())];
}

/** Reads the three TLS files, or none. */
function tlsFrom(flags: TlsFlags): TlsOptions | undefined {
  const cert = pathIn("--tls-cert", flags.tlsCert);
  const key = pathIn("--tls-key", flags.tlsKey);
  const ca = pathIn("--tls-ca", flags.tlsCa);
  if (cert === undefined && key === undefined && ca === undefined) return undefined;
  if (cert === undefined || key === undefined || ca === undefined) {
    throw new UsageError("TLS needs all of --tls-cert, --tls-key and --tls-ca");
  }
  return {
    cert: pemFrom("tls-cert", cert),
    key: pemFrom("tls-key", key),
    ca: pemFrom("tls-ca", ca),
  };
}

/** Reads a file and checks its content, because errors of `node:tls` do not name the option. */
function pemFrom(option: "tls-cert" | "tls-key" | "tls-ca", path: string): Buffer {
  try {
    const pem = readFileSync(path);
    // `node:tls` accepts any bytes as `ca` and then trusts no peer, but it checks the bytes of a `cert`.
    createSecureContext(option === "tls-key" ? { key: pem } : { cert: pem });
    return pem;
  } catch (error) {
    throw new UsageError(`--${option} cannot be used: ${messageOf(error)}`);
  }
}

/** Parses a value. `what` names it in the error. */
export function dataFrom(what: string, text: string): PlainValue {
  try {
    return valueFromJson(text);
  } catch (error) {
    throw new UsageError(
      `${what} must be JSON, got ${JSON.stringify(text)}: ${(error as Error).message}`,
    );
  }
}
