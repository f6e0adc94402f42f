/** Lists, secrets and variables as people type them: each gives the result of the clean form, or a refusal that names the cause. */

import { mkdirSync, writeFileSync } from "node:fs";
import { homedir } from "node:os";
import { join, resolve } from "node:path";
import { Command } from "commander";
import { afterEach, describe, expect, test, vi } from "vitest";
import { connect } from "../../../src/index.ts";
import { replicate } from "../../../src/raft/index.ts";
import { silentLogger } from "../../../src/raft/util/logging.ts";
import { serviceSettingsOf } from "../../../src/replicate/member/options.ts";
import { Security } from "../../../src/raft/transport/authentication.ts";
import { createSecret, createToken, secretsIn } from "../../../src/raft/transport/tokens.ts";
import { clientSettings, connecting } from "../../../src/tools/cli/arguments.ts";
import { declareSettings, type NodeSettings } from "../../../src/tools/cli/commands/node.ts";
import { quorate, temporaryFolder } from "./support.ts";

const [NEW, OLD] = [createSecret(), createSecret()];

afterEach(() => void vi.unstubAllEnvs());

async function fileWith(content: string | Buffer): Promise<string> {
  const path = join(await temporaryFolder(), "file");
  writeFileSync(path, content);
  return path;
}

function nodeSettings(...args: readonly string[]): NodeSettings {
  const command = new Command();
  const settings = declareSettings(command);
  command.parse(["--id", "n1", "--peers", "n1=a:1", "--data", "d", ...args], { from: "user" });
  return settings();
}

const revokedIn = async (content: string | Buffer) =>
  nodeSettings("--revoked-file", await fileWith(content)).transport.revoked;
const idsIn = (given: unknown) => secretsIn(given).map(({ id }) => id);
const settingsWith = (environment: NodeJS.ProcessEnv) => serviceSettingsOf({}, {}, [], environment);

describe("the file of revoked names", () => {
  test.each([
    "shop # left in May\nbilling\t#too, for now\n",
    '"shop"\n\'billing\' # "x"',
    '"shop", "billing",\n',
    "\uFEFF# names\r\n\r\n  shop \r\n#mail\r\nbilling\r\n",
    "shop\rbilling\r",
  ])("%j revokes shop and billing", async (content) => {
    expect(await revokedIn(content)).toEqual(["shop", "billing"]);
  });

  test.each([
    "shop billing",
    "shop;billing",
    "shop#left",
    "shop // left",
    "- shop",
    '"shop',
    "“shop”",
    '["shop"]',
    "CN=shop",
    "shop\u200B",
    createToken(NEW, "shop"),
  ])("%j is refused with its line, and is not quoted", async (line) => {
    await expect(revokedIn(`mail\n${line}\n`)).rejects.toThrow(/^line 2 of --revoked-file [^“]*$/);
    await expect(revokedIn(line)).rejects.not.toThrow(line);
  });

  test("a name with other characters stands in quotes", async () => {
    expect(await revokedIn('"Shop Service" # a certificate')).toEqual(["Shop Service"]);
  });

  test("a file in UTF-16 is refused", async () => {
    await expect(revokedIn(Buffer.from("\uFEFFshop\r\n", "utf16le"))).rejects.toThrow(
      "--revoked-file is not UTF-8 text",
    );
  });

  test("a line with a comma revokes its parts, and a certificate with that whole name", async () => {
    expect(await revokedIn("shop,billing\r\nDoe, John\n")).toEqual(
      expect.arrayContaining(["shop", "billing", "Doe, John"]),
    );
  });
});

describe("secrets", () => {
  test.each([
    `${NEW}\n#${OLD}\n`,
    `# ${OLD}, leaked in May\r\n${NEW} # since June\r\n`,
    `${NEW},#${OLD}`,
    `\uFEFF"${NEW}"\n`,
    `'${NEW}'`,
  ])("text %# has only the new secret", (text) => {
    expect(idsIn(text)).toEqual(idsIn(NEW));
  });

  test.each([`"${NEW},${OLD}"`, `"${NEW}" "${OLD}"`, `${NEW} ${OLD}`, [`${NEW} # new`, OLD]])(
    "form %# has both secrets, also after other credentials have changed",
    (secret) => {
      const security = new Security({ secret }, "member");
      security.update({ revoked: ["shop"] });
      expect(idsIn(security.credentials.secret)).toEqual([...idsIn(NEW), ...idsIn(OLD)]);
    },
  );

  test.each([";", "//", "/*", "QUORATE_SECRET="])("%s before a secret is refused", (start) => {
    expect(() => secretsIn(`${NEW}\n${start}${OLD}`)).toThrow(/^line 2 of the secret begins with/);
  });

  test.each([`"${NEW},#${OLD}"`, `"${NEW} # ${OLD}"`, `'#${OLD},${NEW}'`, `"${NEW},;${OLD}"`])(
    "text %# with a comment within the quotes of an env file is refused",
    (text) => expect(() => secretsIn(text)).toThrow(/^line 1 of the secret begins with/),
  );

  test("quotes keep a secret that begins with a comment sign or a quote", () => {
    // The ids that version 0.4.0 derives.
    const secret = "x".repeat(32);
    expect(idsIn([`"#${secret}"`, `'"${secret}"'`])).toEqual([
      "14658b3b6b9242cd",
      "0f027f4ba01c6b9c",
    ]);
    expect(idsIn([`"//${secret}"`, `a#${secret}`])).toEqual([
      "66e18d36747f8685",
      "18074da23133d514",
    ]);
  });

  test("a file in UTF-16 is refused", () => {
    const text = Buffer.from(`\uFEFF${NEW}\r\n`, "utf16le").toString();
    expect(() => secretsIn(text)).toThrow("the secret is not UTF-8 text");
  });

  test("QUORATE_SECRET_FILE can have quotes and a carriage return", async () => {
    vi.stubEnv("QUORATE_SECRET_FILE", `"${await fileWith(`#${OLD}\n${NEW}`)}"\r`);
    expect((await quorate("token", "shop")).stdout).toBe(`${createToken(NEW, "shop")}\n`);
  });

  test("a bearer token that is commented out is no token", async () => {
    const { code, stderr } = await quorate("http", "--bearer-file", await fileWith(`#${OLD}\n`));
    expect([code, stderr]).toEqual([2, expect.stringContaining("must have one token, got 0")]);
  });
});

describe("variables from an env file", () => {
  test.each(['"/srv/q"', "'/srv/q'", "/srv/q\r", '"/srv/q"\r', " /srv/q ", "/srv/q # the data"])(
    "the data folder %j is /srv/q",
    (text) => {
      expect(settingsWith({ QUORATE_DATA: text }).data).toBe(resolve("/srv/q"));
      expect(serviceSettingsOf({ data: text }).data).toBe(resolve("/srv/q"));
      expect(nodeSettings("--data", text).data).toBe("/srv/q");
    },
  );

  test("~ is the home folder, and empty quotes count as unset", () => {
    expect(settingsWith({ QUORATE_DATA: '"~/my q"' }).data).toBe(join(homedir(), "my q"));
    expect(settingsWith({ QUORATE_DATA: '""\r' }).data).toBe(resolve("quorate-data"));
  });

  test.each([
    "$HOME/q",
    "/srv/${APP}",
    "/srv/$APP/q",
    "%APPDATA%\\q",
    "~ann/q",
    '"/srv/q',
    "“/srv/q”",
    "/srv/q'",
    "# /srv/q",
    "/srv/$POD_NAME-0",
    "/srv/shop-$host",
    "/srv/q ; the data",
    "file:///srv/q",
  ])("the data folder %j is refused", (text) => {
    expect(() => settingsWith({ QUORATE_DATA: text })).toThrow(
      expect.objectContaining({
        code: "RAFT_INVALID_OPTION",
        message: expect.stringMatching(/^QUORATE_DATA must be a path without /),
      }),
    );
  });

  test("a comment alone counts as unset", () => {
    expect(settingsWith({ QUORATE_DATA: " # see /etc/q" }).data).toBe(resolve("quorate-data"));
  });

  test.each(["/srv/q #was /old/q", "/srv/node #1", "#/srv/q"])(
    "the # in %j is doubtful",
    (text) => {
      expect(() => settingsWith({ QUORATE_DATA: text })).toThrow("put the path in quotes");
    },
  );

  test("odd signs are a part of a path in quotes, and of a folder that exists", async () => {
    const folder = join(await temporaryFolder(), "shop #1 $x");
    mkdirSync(folder);
    expect(serviceSettingsOf({ data: join(folder, "q") }).data).toBe(join(folder, "q"));
    expect(settingsWith({ QUORATE_DATA: '"/srv/node #1"' }).data).toBe(resolve("/srv/node #1"));
  });

  test.each(["n1\r", '"n1"'])("a folder that has stored the id %j opens", async (id) => {
    const options = { name: "t", initial: {}, commands: {}, logger: silentLogger };
    const data = await temporaryFolder();
    await using first = await replicate({ ...options, data, id });
    await first.ready().then(() => first.close());
    vi.stubEnv("QUORATE_ID", id);

    await using second = await replicate({ ...options, data });

    await second.ready();
    expect(second.node.id).toBe(id);
  });

  test("a QUORATE_SECRET that is commented out is refused, and does not count as unset", () => {
    vi.stubEnv("QUORATE_SECRET", ` #${OLD}`);
    expect(() => connect("a:1")).toThrow("QUORATE_SECRET: the secret is empty");
  });

  test("a folder that exists with the odd name stays in use (not Windows: no such names)", async () => {
    const data = join(await temporaryFolder(), "q\r");
    mkdirSync(data);
    expect(settingsWith({ QUORATE_DATA: data }).data).toBe(data);
  });

  test("the other variables of a member can have quotes and a carriage return, too", () => {
    const listed = { QUORATE_ID: '"n2"\r', QUORATE_PEERS: '"n1=a:1, n2=b:1,"\r' };
    expect(settingsWith(listed).member).toEqual(
      settingsWith({ QUORATE_ID: "n2", QUORATE_PEERS: "n1=a:1,n2=b:1" }).member,
    );
    const found = { QUORATE_DISCOVER: "'a:1'", QUORATE_ZONE: "east\r" };
    expect(settingsWith({ ...found, QUORATE_EPHEMERAL_DISK: '"true"' }).member).toMatchObject({
      discover: "a:1",
      zone: "east",
      ephemeralDisk: true,
    });
  });

  test.each([
    ["", ["d:1"]],
    ['""\r', ["d:1"]],
    ['"a:1,b:1"\r', ["a:1", "b:1"]],
    ['"a:1","b:1", # two', ["a:1", "b:1"]],
  ])("QUORATE_ENDPOINTS=%j gives %j, and empty variables for TLS are unset", (text, endpoints) => {
    vi.stubEnv("QUORATE_ENDPOINTS", text).stubEnv("QUORATE_DISCOVER", '"d:1"');
    for (const name of ["CERT", "KEY", "CA"]) vi.stubEnv(`QUORATE_TLS_${name}`, "");
    const flags = connecting(new Command().action(() => undefined))
      .parse([], { from: "user" })
      .opts();
    expect(clientSettings(flags)).toMatchObject({ endpoints, credentials: { tls: undefined } });
  });
});

describe("addresses", () => {
  test("an endpoint with the id of a member is refused at once", () => {
    expect(() => connect("n1=localhost:7000")).toThrow(
      'endpoints[0] must be host:port without an id, such as "localhost:7000", not "n1=localhost:7000"',
    );
    expect(() => serviceSettingsOf({ discover: "n1=a:1" })).toThrow("without an id");
    expect(() => nodeSettings("--address", "n1=a:1")).toThrow("without an id");
  });

  test.each(['"a:1', "user@a:1", "//a:1", "a;b:1", "“a:1"])("%j is no endpoint", (text) => {
    expect(() => connect([text])).toThrow("endpoints[0] must be host:port");
  });
});
