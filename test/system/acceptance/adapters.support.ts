/** Starts the members for the tests of the adapters. */

import { fork } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { expect, onTestFinished } from "vitest";
import { connect } from "../../../src/index.ts";
import { application } from "../../store/embed/application.ts";
import { start, threeMembers } from "../../store/embed/members.ts";

const MEMBER = `
  import { embed } from "quorate";

  process.on("disconnect", () => process.exit());
  const logger = { info() {}, warn() {}, error() {} };
  await embed({ ...JSON.parse(process.argv[2]), thread: false, logger });`;

export async function setUp() {
  const [cwd, { optionsOf, addressOf }] = await Promise.all([
    application({ "main.js": MEMBER }),
    threeMembers(),
  ]);
  const leader = fork(join(cwd, "main.js"), [JSON.stringify(optionsOf(3))], { cwd, execArgv: [] });
  const kill = async (): Promise<void> => {
    if (leader.kill("SIGKILL")) await once(leader, "exit");
  };
  onTestFinished(kill);
  const embedded = (n: number) => start({ ...optionsOf(n), consistency: "lease" });
  const [first, second] = await Promise.all([embedded(1), embedded(2)]);
  const remote = connect([3, 1, 2].map(addressOf));
  onTestFinished(() => remote.close());
  await expect.poll(() => remote.transferLeadership("n3")).toBeUndefined();
  return { first, second, remote, kill };
}
