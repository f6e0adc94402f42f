/** Invalid arguments of the command line, which end with exit code 2 and a sentence that names the option. */

import { spawnSync } from "node:child_process";
import { closeSync, existsSync, mkdtempSync, openSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { Command } from "commander";
import { afterAll, describe, expect, onTestFinished, test, vi } from "vitest";
import { asClient, clientSettings, peers } from "../../../src/tools/cli/arguments.ts";
import { describeFailure, exitCodeOf } from "../../../src/tools/cli/failures.ts";
import { Program, PROGRAM, quorate } from "./support.ts";
import { COMMANDS, PROGRAMS, run } from "../../../src/tools/cli/run.ts";

const MEMBERS = "n1=127.0.0.1:7101,n2=127.0.0.1:7102,n3=127.0.0.1:7103";
/** Some arguments are only refused after the member has created its storage. */
const FOLDER = mkdtempSync(join(tmpdir(), "quorate-usage-"));
afterAll(() => rmSync(FOLDER, { recursive: true }));
const NODE = ["node", "--id", "n1", "--peers", MEMBERS, "--data", FOLDER];

/** A member whose folder cannot be created, so that it never starts. */
const LOCAL_NODE = ["node", "--id", "a", "--data", `${process.execPath}/data`];

const THIS_FILE = fileURLToPath(import.meta.url);
const CA = file("ca.crt");

function file(name: string): string {
  return fileURLToPath(new URL(`../../raft/transport/certificates/${name}`, import.meta.url));
}

function settingsFrom(...args: readonly string[]) {
  return clientSettings(asClient(new Command()).parse(args, { from: "user" }).opts());
}

describe("invalid arguments", () => {
  test.each<[string, string[], string]>([
    ["an unknown command", ["fly"], 'unknown command "fly"'],
    ["an unknown option", ["start", "--fast"], "unknown option '--fast'"],
    [
      "an argument that the command does not take",
      ["status", "n1"],
      "status takes no arguments, got 1 argument",
    ],
    ["a misspelled option", ["status", "--redy"], "Did you mean --ready?"],
    [
      "-v after a command, which must not print the version",
      ["kv", "put", "k", "-v"],
      "unknown option '-v'",
    ],
    [
      "an option in the place of a value",
      [...NODE, "--data", "--insecure"],
      '--data needs a value, got "--insecure"',
    ],
    ["help for an unknown command", ["help", "fly"], 'unknown command "fly"'],
    ["a cas without a value", ["kv", "cas", "k", "--expect-absent"], "either a VALUE or --delete"],
    [
      "a cas with a value and --delete",
      ["kv", "cas", "k", "v", "--delete"],
      "either a VALUE or --delete",
    ],
    ["a node without an id", ["node", "--peers", MEMBERS, "--data", "data"], "--id is missing"],
    ["a node without peers", LOCAL_NODE, "--peers is missing"],
    ["a node without data", NODE.slice(0, 5), "'--data <DIR>' not specified"],
    [
      "an id that is not among the peers",
      [...NODE, "--id", "n9"],
      '--id must be one of the ids in --peers (n1, n2, n3), got "n9"',
    ],
    [
      "a duplicate id",
      [...LOCAL_NODE, "--peers", "a=127.0.0.1:1,a=127.0.0.1:2"],
      'members contains "a" twice',
    ],
    [
      "a duplicate address",
      [...LOCAL_NODE, "--peers", "a=127.0.0.1:1,b=127.0.0.1:1"],
      'members contains "127.0.0.1:1" twice',
    ],
    [
      "a peer without an address",
      [...LOCAL_NODE, "--peers", "a"],
      '--peers must be a list of id=host:port with ports from 1 to 65535, got "a"',
    ],
    [
      "a peer whose port is too high",
      [...LOCAL_NODE, "--peers", "a=h:70000"],
      '--peers must be a list of id=host:port with ports from 1 to 65535, got "a=h:70000"',
    ],
    ["a peer with port 0", [...LOCAL_NODE, "--peers", "a=h:0"], 'got "a=h:0"'],
    ["an endpoint with port 0", ["status", "--endpoints", "a:0"], 'not "a:0"'],
    ["an invalid address to listen on", [...NODE, "--listen", "here"], 'not "here"'],
    [
      "only one of the three TLS files",
      [...NODE, "--tls-cert", "a.crt"],
      "TLS needs all of --tls-cert",
    ],
    [
      "a TLS file that does not exist",
      [...NODE, "--tls-cert", "/nonexistent/a", "--tls-key", "b", "--tls-ca", "c"],
      "--tls-cert cannot be used: ENOENT",
    ],
    [
      "a TLS file without a certificate",
      [...NODE, "--tls-cert", file("n1.crt"), "--tls-key", file("n1.key"), "--tls-ca", THIS_FILE],
      "--tls-ca cannot be used: ",
    ],
    [
      "a key instead of the certificate",
      [...NODE, "--tls-cert", file("n1.key"), "--tls-key", file("n1.key"), "--tls-ca", CA],
      "--tls-cert cannot be used: ",
    ],
    [
      "a key that belongs to another certificate",
      ["status", "--tls-cert", file("n1.crt"), "--tls-key", file("n2.key"), "--tls-ca", CA],
      "the certificates in tls cannot be used: ",
    ],
    [
      "listening beyond loopback without TLS",
      [...NODE, "--listen", "0.0.0.0:7101"],
      "RAFT_INVALID_OPTION: without a secret, everyone who can reach 0.0.0.0:7101",
    ],
    [
      "an election timeout that is not a number",
      [...NODE, "--election-timeout", "soon"],
      '--election-timeout must be an integer from 1 to 86400000, got "soon"',
    ],
    [
      "an election timeout below three heartbeat intervals",
      [...NODE, "--election-timeout", "100"],
      "RAFT_INVALID_OPTION: electionTimeoutMs must be at least 3 x heartbeatIntervalMs (150), not 100",
    ],
    [
      "a bootstrap with an address that no other member can reach",
      [
        "bootstrap",
        "--backup",
        THIS_FILE,
        "--data",
        FOLDER,
        "--id",
        "n1",
        "--address",
        "0.0.0.0:7101",
      ],
      "RAFT_INVALID_OPTION: --address",
    ],
    ["an unknown action of members", ["members", "fly"], "the actions of members are add, remove"],
    ["a new member without an address", ["members", "add", "n4"], "ID=HOST:PORT with a port"],
    ["a removal without a name", ["members", "remove"], "members remove takes ID ..., got 0"],
    [
      "a cancellation with a name",
      ["members", "cancel", "n4"],
      "takes no arguments, got 1 argument",
    ],
    [
      "a removal of a learner",
      ["members", "remove", "n4", "--learner"],
      "unknown option '--learner'",
    ],
    ["more than nine local members", ["start", "--members", "10"], "--members must be an integer"],
    ["an unknown action", ["kv", "toString"], 'unknown action "toString"'],
    ["a put without a value", ["kv", "put", "k"], "kv put takes KEY VALUE, got 1 argument"],
    ["a get of two keys", ["kv", "get", "a", "b"], "kv get takes KEY, got 2 arguments"],
    [
      "-h and --help after --, which are values and not options",
      ["kv", "put", "--", "k", "-h", "--help"],
      "kv put takes KEY VALUE, got 3 arguments",
    ],
    ["an option of another action", ["kv", "get", "k", "--limit", "3"], "unknown option '--limit'"],
    ["a cas without an expectation", ["kv", "cas", "k", "v"], "--expect-index, got 0"],
    [
      "a cas with two expectations",
      ["kv", "cas", "k", "v", "--expect", "a", "--expect-absent"],
      "--expect-index, got 2",
    ],
    [
      "an integer that would be rounded",
      ["kv", "put", "k", "[9007199254740993]", "--json-value"],
      "the number 9007199254740993 would be rounded",
    ],
    ["a value that is not JSON", ["kv", "put", "k", "x", "--json-value"], 'must be JSON, got "x"'],
    ["a key that expires at once", ["kv", "put", "k", "v", "--ttl", "0"], "--ttl must be"],
    ["a limit out of bounds", ["kv", "range", "--limit", "0"], 'from 1 to 1000, got "0"'],
    ["two names of locks", ["locks", "a", "b"], "locks takes [NAME], got 2 arguments"],
    ["a release without a token", ["locks", "release", "a"], "takes NAME TOKEN [PROCESS], got 1"],
    ["a token that is not a number", ["locks", "release", "a", "b"], 'whole number, got "b"'],
    ["an unknown action of jobs", ["jobs", "mail"], 'unknown action "mail": the actions of jobs'],
    ["a deletion without an id", ["jobs", "delete", "q"], "takes QUEUE ID, got 1 argument"],
    [
      "--workflows for another action",
      ["jobs", "dead", "q", "--workflows"],
      "unknown option '--workflows'",
    ],
    ["a list of two queues", ["jobs", "list", "a", "b"], "takes [QUEUE], got 2 arguments"],
    ["a log without a folder", ["log"], "log takes DIR, got 0"],
    [
      "a log in a folder that does not exist",
      ["log", "/dev/null/data"],
      "contains no data of a member",
    ],
    ["an endpoint without a port", ["kv", "get", "k", "--endpoints", "a:1,b"], 'not "b"'],
    ["a duplicate endpoint", ["kv", "get", "k", "--endpoints", "a:1,a:1"], 'contains "a:1" twice'],
    ["a timeout of 0", ["status", "--timeout", "0"], "--timeout must be an integer from 1"],
    [
      "a base port that leaves no room for nine ports",
      ["start", "--base-port", "65528"],
      'got "65528"',
    ],
    ["an empty data folder", ["start", "--data", ""], "--data needs a value"],
    ["a negative number", ["start", "--members", "-1"], 'from 1 to 9, got "-1"'],
  ])("the command line rejects %s", async (_, args, sentence) => {
    const refusal: unknown = await run(args).catch((error: unknown) => error);
    expect(describeFailure(refusal)).toContain(sentence);
    expect(exitCodeOf(refusal)).toBe(2);
  });
});

test("invalid arguments print an error with the matching help command to standard error", async () => {
  expect(await quorate("kv", "put", "k")).toEqual({
    code: 2,
    stdout: "",
    stderr: 'quorate: kv put takes KEY VALUE, got 1 argument\nTry "quorate help kv put".\n',
  });
  expect((await quorate("fly")).stderr).toMatch(/\nTry "quorate --help"\.\n$/);
});

test("a key that the store rejects is reported as an invalid argument", async () => {
  const { code, stderr } = await quorate("kv", "put", "", "v");
  expect(stderr).toMatch(/^RAFT_INVALID_COMMAND: .*a key must be a non-empty string, not ""\n$/);
  expect(code).toBe(2);
});

test("spaces around the commas of a list are ignored", () => {
  expect(peers("n1=a:1, n2=b:2")).toEqual([
    { id: "n1", address: "a:1" },
    { id: "n2", address: "b:2" },
  ]);
  expect(settingsFrom("--endpoints", "a:1 , b:2").endpoints).toEqual(["a:1", "b:2"]);
});

test("commands use the endpoints and certificates in the environment, unless there are options for them", () => {
  vi.stubEnv("QUORATE_ENDPOINTS", "a:1,b:2");
  vi.stubEnv("QUORATE_TLS_CERT", file("client.crt"));
  vi.stubEnv("QUORATE_TLS_KEY", file("client.key"));
  vi.stubEnv("QUORATE_TLS_CA", CA);
  onTestFinished(() => void vi.unstubAllEnvs());
  expect(settingsFrom()).toMatchObject({
    endpoints: ["a:1", "b:2"],
    credentials: { tls: { cert: readFileSync(file("client.crt")), ca: readFileSync(CA) } },
  });
  expect(settingsFrom("--endpoints", "c:3", "--tls-cert", file("n1.crt"))).toMatchObject({
    endpoints: ["c:3"],
    credentials: { tls: { cert: readFileSync(file("n1.crt")) } },
  });
});

test("--stop-with-parent is rejected without a parent process that has an IPC channel", async () => {
  const { code, stderr } = await new Program(...NODE, "--stop-with-parent").ended;
  expect(stderr).toContain("--stop-with-parent needs a parent process with an IPC channel");
  expect(code).toBe(2);
});

test.each([
  [[], /^ {2}start /m],
  [["kv"], /^ {2}put /m],
])("the incomplete command %j prints the help to standard error", async (args, line) => {
  const { code, stdout, stderr } = await quorate(...args);
  expect(stderr).toMatch(line);
  expect(stdout).toBe("");
  expect(code).toBe(2);
});

test("each command has a help page", async () => {
  const pages = [
    "start",
    "node",
    "dashboard",
    "http",
    "status",
    "members",
    "backup",
    "export",
    "import",
    "kv",
    "locks",
    "jobs",
    "schedules",
    "two-phase",
    "log",
    "report",
  ];
  for (const page of pages) {
    const { code, stdout } = await quorate(page, "--help");
    expect(stdout).toMatch(new RegExp(`^Usage: quorate ${page} `));
    expect(code).toBe(0);
  }
  expect(await quorate("help", "kv")).toEqual(await quorate("kv", "--help"));
  expect((await quorate("help", "kv", "put")).stdout).toMatch(/--ttl <MS>.*--endpoints <LIST>/s);
  const { stdout } = await quorate("--help");
  for (const name of Object.keys({ ...COMMANDS, ...PROGRAMS }))
    expect(stdout).toContain(`\n  ${name} `);
});

test("quorate fails if its standard output cannot be written", ({ skip }) => {
  skip(!existsSync("/dev/full"), "this system has no /dev/full");
  const full = openSync("/dev/full", "w");
  const { status, stderr } = spawnSync(process.execPath, [PROGRAM, "--version"], {
    stdio: ["ignore", full, "pipe"],
    encoding: "utf8",
  });
  closeSync(full);
  expect(stderr).toMatch(/^cannot write to standard output: .*ENOSPC/);
  expect(status).toBe(1);
});

test("--version prints the package's version", async () => {
  expect((await new Program("--version").ended).stdout).toMatch(/^\d+\.\d+\.\d+\n$/);
});
