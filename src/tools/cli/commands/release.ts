/** `quorate release`: shows the releases of a service, checks code against a backup, and passes on the decisions of an operator. */

import { resolve } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { pathToFileURL } from "node:url";
import type { Command } from "commander";
import { connect, type Client, type ReleaseInfo } from "../../../index.ts";
import { checkUpgrade } from "../../../replicate/member/upgrade-check.ts";
import { visible } from "../../../raft/util/logging.ts";
import { loadModules } from "../../../store/embed/member.ts";
import { gistOf } from "../../../store/util/findings.ts";
import { checkRelease, describeRollout, readBackup, steerRelease } from "../../admin/index.ts";
import { asClient } from "../arguments.ts";
import { withBackup, withInput } from "../backups.ts";
import { call, type Answer } from "../call.ts";
import { definitionOption, loadDefinition } from "../definitions.ts";
import { Exit, UsageError } from "../failures.ts";
import { print, tableWithHeadings } from "../terminal.ts";

/** Default time in milliseconds for which an operator's decision is repeated. Only the leader keeps it, so a new leader must get it again. */
const STEER_TIMEOUT_MS = 15_000;
const PAUSE_MS = 500;

export function release(command: Command): void {
  const parent = asClient(command, `, but ${STEER_TIMEOUT_MS} for accept and promote`);
  const run = (work: (client: Client) => Promise<Answer>): Promise<void> =>
    call(parent.opts(), connect, work);
  parent
    .description(
      `Lists the releases of your service with their instances, says why an instance is held, and shows the progress of
migrations and indexes. Only the active release runs commands.`,
    )
    .action(() => run(list));
  parent
    .command("check")
    .summary("check your code against a backup, as in CI")
    .description(
      `With --modules, runs the check of a starting instance on all rows of a backup of the store. With --definition, checks that
a definition of replicate can start on the state of a backup, and runs its upgrade on that state. It needs no cluster, and changes
no file. The exit code is 1 if it finds a problem, also an old one.`,
    )
    .option("--modules <FILE>", "JavaScript file that exports results of defineModule")
    .addOption(definitionOption().conflicts("modules"))
    .requiredOption("--backup <FILE>", 'result of "quorate backup"')
    .action((flags) => check(flags, parent.opts().json));
  for (const [action, summary] of [
    ["accept", "accept the findings that hold instances now, except a missing migration"],
    ["promote", "activate a release that half of the instances have, as in blue-green"],
  ] as const)
    parent
      .command(action)
      .description(summary)
      .argument("[ID]", "the release, if several are possible")
      .action((id) => run((client) => steer(client, action, id, parent.opts().timeout)));
}

interface CheckFlags {
  readonly modules?: string;
  readonly definition?: string;
  readonly backup: string;
}

async function check(flags: CheckFlags, isJson = false): Promise<void> {
  const found = await findingsOf(flags);
  const lines = [
    ...found.hints.map((text) => `Note: ${text}`),
    ...found.problems.map((text) => `Problem: ${text}`),
  ];
  if (found.problems.length === 0)
    lines.push(
      `The code fits ${flags.modules === undefined ? "the state" : "all rows"} of the backup.`,
    );
  // The problem of a definition can have a stack trace.
  const kept = flags.modules === undefined ? "\n" : "";
  print(isJson ? JSON.stringify(found) : lines.map((line) => visible(line, kept)).join("\n"));
  if (found.problems.length > 0) throw new Exit(1);
}

async function findingsOf({ modules, definition, backup }: CheckFlags) {
  if (definition !== undefined)
    return await withInput(backup, async (path) => {
      const saved = await readBackup(path);
      return await checkUpgrade(await loadDefinition(definition, saved.stateMachine), saved);
    });
  if (modules === undefined)
    throw new UsageError("release check needs --modules or --definition", "release check");
  const code = (await loadModules(pathToFileURL(resolve(modules)).href)) ?? [];
  return await withBackup(backup, (path) => checkRelease(path, code));
}

async function list(client: Client): Promise<Answer> {
  const { remarks, ...json } = await describeRollout(client);
  const rows = json.releases.map(({ id, isActive, modules, instances }) => [
    id,
    isActive ? "yes" : "no",
    modules.map(({ name, version }) => `${name} ${version}`.trim()).join(", "),
    instances
      .map((each) => (each.state === "ready" ? each.id : `${each.id} (${each.state})`))
      .join(", "),
  ]);
  const table =
    rows.length === 0
      ? "No instance has modules."
      : tableWithHeadings(["RELEASE", "ACTIVE", "MODULES", "INSTANCES"], rows);
  const passes = json.migrations.map((each) => [
    each.name,
    `${each.module}.${each.table}`,
    each.state,
    `${each.rows}`,
    `${each.failedRows}`,
  ]);
  const parts = [
    table,
    passes.length > 0 &&
      tableWithHeadings(["MIGRATION", "TABLE", "STATE", "OLD ROWS REWRITTEN", "FAILED"], passes),
    remarks.map((line) => visible(line)).join("\n"),
  ];
  return { json, text: parts.filter(Boolean).join("\n\n") };
}

async function steer(
  client: Client,
  action: "accept" | "promote",
  given: string | undefined,
  timeoutMs = STEER_TIMEOUT_MS,
): Promise<Answer> {
  const deadline = performance.now() + timeoutMs;
  const isOpen = ({ isActive, instances }: ReleaseInfo): boolean =>
    action === "promote" ? !isActive : instances.some(({ state }) => state === "held");
  const all = await client.listReleases();
  const [id, ...others] = all
    .filter((each) => (given === undefined ? isOpen(each) : each.id === given))
    .map((each) => each.id);
  if (id === undefined)
    return { json: { id: null }, problem: `there is no such release to ${action}` };
  if (others.length > 0) throw new UsageError(`name the release: ${[id, ...others].join(" or ")}`);
  const findingsIn = (releases: readonly ReleaseInfo[]): readonly string[] => {
    const own = releases.find((each) => action === "accept" && each.id === id);
    return [
      ...new Set(own?.instances.flatMap(({ findings }) => findings.map((text) => gistOf(text)))),
    ];
  };
  const findings = findingsIn(all);
  if (action === "accept" && findings.length === 0)
    return { json: { id }, problem: `no instance of the release ${id} is held` };
  do {
    await steerRelease(client, action, id, findings);
    await delay(PAUSE_MS);
    const releases = await client.listReleases();
    const unseen = findingsIn(releases).filter((each) => !findings.includes(each));
    if (unseen.length > 0)
      return { json: { id }, problem: `the release ${id} has new findings: see "quorate release"` };
    if (releases.some((each) => each.id === id && !isOpen(each)))
      return {
        json: { id },
        text: [
          ...findings.map((each) => `Accepted: ${visible(each)}`),
          `The release ${id} is ${action === "promote" ? "active" : "accepted"}.`,
        ].join("\n"),
      };
  } while (performance.now() < deadline);
  const need =
    action === "promote"
      ? "half of the instances must be ready with it, and it must not only remove commands"
      : "it must have all migrations that have begun";
  return { json: { id }, problem: `could not ${action} the release ${id}: ${need}` };
}
