/** Tests of the commands with the token of an application and of an operator. */

import { existsSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import { Client } from "../../../src/store/client/client.ts";
import { createSecret, createToken } from "../../../src/raft/transport/tokens.ts";
import { TcpClientLink } from "../../../src/raft/transport/tcp-client.ts";
import {
  clusterArguments,
  endpointsFrom,
  freePorts,
  quorate,
  startMember,
  temporaryFolder,
  untilLed,
} from "./support.ts";

test("an application uses the store but cannot run the cluster, and the log names who has tried", async () => {
  const folder = await temporaryFolder();
  const basePort = await freePorts();
  const secret = createSecret();
  const secrets = {
    n1: secret,
    shop: createToken(secret, "shop"),
    ann: createToken(secret, "ann", "operator"),
  };
  for (const [name, text] of Object.entries(secrets))
    await writeFile(join(folder, `${name}.secret`), text, { mode: 0o600 });
  const as = (name: string): string[] => ["--secret-file", join(folder, `${name}.secret`)];
  const [args = []] = clusterArguments(folder, basePort, ["n1"]);
  const member = startMember(...args, ...as("n1"));
  await untilLed([member]);
  const [endpoint = ""] = endpointsFrom(basePort).split(",");
  const run = (name: string, ...command: string[]) =>
    quorate(...command, ...as(name), "--endpoints", endpoint);
  await using client = Client.connect({
    endpoints: [endpoint],
    link: new TcpClientLink({ secret: secrets.shop }),
  });
  const { token } = await client.lock("l").acquire();
  const file = join(folder, "file");
  const [release, backup] = [
    ["locks", "release", "l", String(token)],
    ["backup", file],
  ];

  for (const command of [release, backup, ["report", file], ["members", "remove", "n1"]]) {
    const { code, stderr } = await run("shop", ...command);
    expect(stderr).toMatch(
      /^RAFT_FORBIDDEN: the application "shop" may not [\w ]+: that needs the role operator\n$/,
    );
    expect(code).toBe(1);
  }
  expect(existsSync(file)).toBe(false);
  expect(await run("shop", "status", "--ready")).toMatchObject({
    code: 0,
    stdout: expect.stringMatching(/leader.* -\n$/) as string,
  });
  expect(await run("ann", ...release)).toMatchObject({ code: 0 });
  expect(await run("ann", ...backup)).toMatchObject({ code: 0 });

  await client.close();
  const { stderr: log } = await member.stop();
  expect(
    log.match(/warn {2}RAFT_FORBIDDEN: the application "shop" at 127.0.0.1 may not/g),
  ).toHaveLength(4);
  expect(log.match(/info {2}the operator "ann" at 127.0.0.1:\d+ asks to/g)).toHaveLength(2);
});
