/** `quorate verify` compares the states of all members, and `quorate repair` replaces the state of one. */

import type { Command } from "commander";
import { MemberClient, RaftClient, TcpClientLink } from "../../../raft/client/index.ts";
import type { MemberVerdict, Repaired, Verification } from "../../../raft/client/index.ts";
import { asClient, clientSettings, itemsOf, textOption, type ClientFlags } from "../arguments.ts";
import { call, type Answer } from "../call.ts";
import { UsageError } from "../failures.ts";
import {
  durationOf,
  print,
  printError,
  styled,
  tableWithHeadings,
  withSignsOfLife,
} from "../terminal.ts";

const FOR_A_CHECK = " to find the leader, and an hour for a check";

/** See `MemberVerdict.mismatches`. */
const QUARANTINE_MISMATCHES = 2;

type RepairFlags = ClientFlags & { readonly from?: string; readonly yes?: true };

export function verify(command: Command): void {
  asClient(command, FOR_A_CHECK)
    .description(
      `Lets all members read their state from the disk and compute its checksum, at the same log index. Writes go on meanwhile. Prints the
members that differ, with the tables and ranges of keys. A member that differs from a majority of the voters in two checks stops answering
clients. The exit code is 0 only if all members were checked and are equal.`,
    )
    .action((flags) =>
      call(flags, RaftClient.connect, async (client) => {
        const result = await compare(client, flags);
        const text = [textOf(result), ...adviceOn(result)].join("\n");
        return { json: result, text, exitCode: isClean(result) ? 0 : 1 };
      }),
    );
}

export function repair(command: Command): void {
  asClient(command, FOR_A_CHECK)
    .description(
      `Replaces the state of a member by that of the others. The member keeps a backup of its former state in its data folder. Its log, its
term and its vote stay. It answers no clients until it has the new state.

The majority can be the side that is wrong. So without --yes, the command only shows what differs, and the exit code is 1.`,
    )
    .argument("<ID>", "the member whose state is wrong")
    .addOption(
      textOption(
        "--from <IDS>",
        "the members whose state is right, separated by commas (default: the majority)",
      ),
    )
    .option("--yes", "replace the state")
    .action((id, flags) =>
      call(
        flags,
        RaftClient.connect,
        (client) => heal(client, id, flags),
        () => undefined,
      ),
    );
}

function compare(client: RaftClient, flags: ClientFlags): Promise<Verification> {
  const comparing = client.verify({ timeoutMs: flags.timeout });
  if (flags.json) return comparing;
  printError(
    "Asking each member to read its whole state. This can take minutes, and writes go on.",
  );
  return withSignsOfLife(comparing);
}

async function heal(client: RaftClient, id: string, flags: RepairFlags): Promise<Answer> {
  const names = (await client.waitForLeader()).members.map((member) => member.id);
  const named = flags.from === undefined ? undefined : itemsOf("--from", flags.from);
  const unknown = [id, ...(named ?? [])].find((name) => !names.includes(name));
  if (unknown !== undefined)
    throw new UsageError(
      `${JSON.stringify(unknown)} is not a member: the members are ${names.join(", ")}`,
    );
  if (named?.includes(id) === true || named?.length === 0)
    throw new UsageError(`--from must name other members than ${id}`);

  const before = await compare(client, flags);
  const from = named ?? namesWith("equal", before).filter((name) => name !== id);
  const checksumOf = (name: string) =>
    before.members.find((member) => member.id === name)?.checksum;
  const unchanged = (text: string, exitCode: number): Answer => ({
    json: { before, repaired: null, after: null },
    text: `${textOf(before)}\n${text}`,
    exitCode,
  });
  if (from.length === 0)
    return unchanged(
      `Nothing was changed. Name the members whose state is right: quorate repair ${id} --from IDS`,
      1,
    );
  if (checksumOf(id) !== undefined && from.every((name) => checksumOf(name) === checksumOf(id)))
    return unchanged(`${id} has the same state as ${from.join(", ")}, so nothing was changed.`, 0);
  if (flags.yes !== true)
    return unchanged(
      `Nothing was changed. To give ${id} the state of ${from.join(" or ")}, repeat the command with --yes.`,
      1,
    );

  if (!flags.json) print(`${textOf(before)}\n${id} fetches the state of ${from.join(" or ")}.`);
  const repaired = await replaceState(id, from, flags);
  if (!flags.json)
    print(
      `${id} has the state at index ${repaired.index}.${repaired.kept === undefined ? "" : ` Its former state is in ${repaired.kept} on its host.`}\n`,
    );
  const after = await compare(client, flags);
  const isHealed = after.members.some((member) => member.id === id && member.result === "equal");
  const text = [textOf(after), ...adviceOn(after)].join("\n");
  return { json: { before, repaired, after }, text, exitCode: isHealed ? 0 : 1 };
}

/** Tells the member `id` to replace its state. Sends the request through the first endpoint that reaches the member. */
async function replaceState(
  id: string,
  from: readonly string[],
  flags: ClientFlags,
): Promise<Repaired> {
  const { endpoints, timeoutMs, credentials } = clientSettings(flags);
  await using clients = new AsyncDisposableStack();
  const members = endpoints.map((each) =>
    clients.use(MemberClient.connect(each, { timeoutMs, link: new TcpClientLink(credentials) })),
  );
  const reaching = members.map((member) => member.status(id).then(() => member));
  const member = await Promise.any(reaching).catch(() => reaching[0]);
  return await (member as MemberClient).repair(id, { from });
}

function isClean({ outcome, members }: Verification): boolean {
  return outcome === "equal" && members.every(({ result }) => result === "equal");
}

function namesWith(result: MemberVerdict["result"], { members }: Verification): readonly string[] {
  return members.flatMap((member) => (member.result === result ? member.id : []));
}

function textOf(verification: Verification): string {
  const { members, index } = verification;
  const rows = members.map(({ id, result, reason, records, checksum = "-" }) => [
    id,
    String(records ?? "-"),
    checksum,
    reason === undefined ? result : `${result}, because ${reason}`,
  ]);
  const ranges = members.flatMap(({ id, differences }) =>
    differences.map(({ table, first, last }) => [
      id,
      table || "-",
      JSON.stringify(first),
      JSON.stringify(last),
    ]),
  );
  return [
    tableWithHeadings(["MEMBER", "RECORDS", "CHECKSUM", "RESULT"], rows),
    ...(ranges.length === 0
      ? []
      : ["", tableWithHeadings(["MEMBER", "DIFFERS IN TABLE", "FROM KEY", "TO KEY"], ranges)]),
    "",
    summaryOf(verification, `at index ${index}`),
    ...remarksOnMismatches(verification),
  ].join("\n");
}

function summaryOf(verification: Verification, when: string): string {
  const namesOf = (result: MemberVerdict["result"]): string =>
    namesWith(result, verification).join(", ");
  switch (verification.outcome) {
    case "equal":
      return `The states of ${namesOf("equal")} were equal ${when}.`;
    case "different":
      return styled(
        "red",
        `The state of ${namesOf("differs")} differed from that of the majority ${when}.`,
      );
    case "no-majority":
      return styled(
        "red",
        `No majority of the voters had the same intact state ${when}. Clients can get wrong answers.`,
      );
    default:
      return styled("yellow", `Too few members could check their state ${when}.`);
  }
}

function adviceOn(verification: Verification): readonly string[] {
  if (verification.outcome === "no-majority")
    return [
      "All members go on. Decide whose state is right, then for each other one: quorate repair ID --from RIGHT_ID",
    ];
  return namesWith("differs", verification).map(
    (id) => `If the majority is right: quorate repair ${id}`,
  );
}

/** Whether the member with this name is in quarantine, according to a check. */
export function isQuarantined(name: string, check: Verification | undefined): boolean {
  return (
    check?.members.some(
      ({ id, mismatches }) => id === name && mismatches >= QUARANTINE_MISMATCHES,
    ) === true
  );
}

function remarksOnMismatches({ members }: Verification): readonly string[] {
  return members
    .filter(({ mismatches }) => mismatches > 0)
    .map(({ id, mismatches }) =>
      mismatches >= QUARANTINE_MISMATCHES
        ? `${id} is in quarantine: it answers no clients until it is repaired.`
        : `${id} is about to stop answering clients: it is checked again, and goes into quarantine if it still differs.`,
    );
}

/** Returns lines about the last check for `quorate status` and `quorate members`. */
export function remarksOnCheck(verification: Verification | undefined): readonly string[] {
  if (verification === undefined) return [];
  const when = `${durationOf(Math.max(0, Date.now() - verification.time))} ago`;
  return [
    summaryOf(verification, when),
    ...remarksOnMismatches(verification),
    ...(verification.outcome === "equal" ? [] : ["To see more: quorate verify"]),
  ];
}
