/** `quorate report`: collects what a maintainer needs to understand a problem, without keys and values. */

import { writeFile } from "node:fs/promises";
import type { Command } from "commander";
import { connectToMember } from "../client/member-connection.ts";
import { isRaftError, storageFailure } from "../errors.ts";
import { systemClock } from "../interfaces/clock.ts";
import { TcpClientLink } from "../transport/tcp-client.ts";
import type { TlsOptions } from "../transport/tcp.ts";
import { PRIVATE_FILE } from "../util/folders.ts";
import { version } from "../util/version.ts";
import { clientSettings, connecting, fileFrom, timeoutOption } from "./arguments.ts";
import type { ClientFlags } from "./arguments.ts";
import { assertAbsent } from "./backup-file.ts";
import { describeFailure, Exit } from "./failures.ts";
import { ask, toJson } from "./status-command.ts";
import type { Report } from "./status-command.ts";
import { print } from "./terminal.ts";

export function report(command: Command): void {
  connecting(command)
    .description(
      `Writes what is needed to understand a problem to a file, as JSON: the status of all members, their options and
versions, and their last changes of the role, the leader and the members. The file has the names and addresses of the members, but
no keys and no values. The exit code is 1 if no endpoint responds.`,
    )
    .argument("<FILE>", "file to write", fileFrom)
    .addOption(timeoutOption())
    .option("--force", "replace the file if it exists")
    .action(write);
}

/** Writes the file even if no member has answered. */
async function write(path: string, flags: ClientFlags & { readonly force?: true }): Promise<void> {
  const { endpoints, timeoutMs, tls } = clientSettings(flags);
  if (!flags.force) await assertAbsent(path);

  const asked = await Promise.all(endpoints.map((endpoint) => ask(endpoint, timeoutMs, tls)));
  // Members that the user has not named can be those with the problem.
  const known = asked.flatMap((each) => ("status" in each ? each.status.members : []));
  const others = new Set(known.map(({ address }) => address));
  for (const endpoint of endpoints) others.delete(endpoint);
  const more = await Promise.all([...others].map((address) => ask(address, timeoutMs, tls)));
  const members = await Promise.all(
    [...asked, ...more].map(async (each) => ({
      status: toJson(each),
      diagnostics: await diagnosticsAt(each, timeoutMs, tls),
    })),
  );
  const createdAt = new Date().toISOString();
  const content = { createdAt, version: version(), runtime: process.version, members };
  const text = `${JSON.stringify(content, undefined, 2)}\n`;
  await writeFile(path, text, { mode: PRIVATE_FILE }).catch((error: unknown) => {
    throw storageFailure(error, "cannot write the report");
  });
  print(`Wrote ${path}. It has the names and addresses of the members, but no keys and no values.`);
  if (asked.every((each) => "error" in each)) throw new Exit(1);
}

/** Returns what the member says about itself, or why it does not. */
async function diagnosticsAt(
  asked: Report,
  timeoutMs: number,
  tls: TlsOptions | undefined,
): Promise<unknown> {
  if ("error" in asked) return null;
  const link = new TcpClientLink({ tls });
  try {
    const options = { clock: systemClock, timeoutMs };
    const connection = await connectToMember(link, asked.endpoint, options);
    try {
      const { value } = await connection.request({ type: "diagnose" });
      return JSON.parse(String(value));
    } finally {
      connection.close();
    }
  } catch (error) {
    if (isRaftError(error)) return { error: describeFailure(error) };
    throw error;
  } finally {
    await link.close();
  }
}
