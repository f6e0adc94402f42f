/** The member info that lets other processes find the running member. */

import { EventEmitter } from "node:events";
import { expect, test } from "vitest";
import type { RaftNode } from "../../../src/raft/index.ts";
import { keepMemberInfo, readMemberInfo } from "../../../src/replicate/member/member-info.ts";
import { serviceSettingsOf } from "../../../src/replicate/member/options.ts";
import { silentLogger } from "../../../src/raft/util/logging.ts";
import { temporaryFolder } from "../../tools/cli/support.ts";

test("a late event of a stopped member writes nothing to the folder, which may have a new owner", async () => {
  const data = await temporaryFolder();
  let role = "leader";
  const member = Object.assign(new EventEmitter(), { status: () => ({ role, members: [] }) });
  const end = keepMemberInfo(
    member as unknown as RaftNode,
    serviceSettingsOf({ data }),
    silentLogger,
  );
  await end();

  role = "follower";
  member.emit("role");
  await end();

  expect(readMemberInfo(data)?.role).toBe("leader");
});
