/** Tests `embed` and `connect` within one process. Two calls with the same folder behave like two processes. */

import { hostname } from "node:os";
import { resolve as absolute } from "node:path";
import { describe, expect, test } from "vitest";
import { settingsOf } from "../../../src/store/embed/options.ts";
import type { EmbedOptions } from "../../../src/index.ts";
import { temporaryFolder } from "../../tools/cli/support.ts";
import { start } from "./members.ts";

describe("options", () => {
  const FAR = "a=a.invalid:7000,b=b.invalid:7000";

  test("id, data and peers come from the environment, unless they are options", () => {
    const environment = { QUORATE_ID: "b", QUORATE_DATA: "/data", QUORATE_PEERS: FAR };

    expect(settingsOf({}, environment)).toMatchObject({
      data: absolute("/data"),
      member: { id: "b", address: "b.invalid:7000" },
    });
    expect(settingsOf({ id: "c", data: "/other", peers: { c: "c:1" } }, environment)).toMatchObject(
      {
        data: absolute("/other"),
        member: { id: "c", address: "c:1" },
      },
    );
  });

  test.each(["c=127.0.0.1:1", `c=${hostname()}:1`])("the id is that of the peer %s", (peer) => {
    expect(settingsOf({ peers: `${FAR},${peer}` }, {}).member.id).toBe("c");
  });

  test.each<[EmbedOptions, RegExp]>([
    [{ peers: FAR }, /no peer has .* set id or QUORATE_ID to one of a, b/],
    [{ peers: "a=127.0.0.1:1,b=127.0.0.1:2" }, /several peers have/],
    [{ peers: FAR, id: "c" }, /id must be one of the ids in peers \(a, b\)/],
    [{ peers: "10.0.0.1:7000" }, /must be "id=host:port,..."/],
    [{ modules: [] }, /functions cannot be passed to a thread/],
    [{ listen: "0.0.0.0:7000" }, /needs address, peers or discover/],
    [{ folder: "data" } as EmbedOptions, /folder is not an option/],
  ])("the options %j are refused", (options, message) => {
    expect(() => settingsOf(options, {})).toThrow(message);
  });

  test("a member beyond loopback needs tls or insecure", async () => {
    const options = { data: await temporaryFolder(), address: "a.invalid:7000" };

    await expect(start(options)).rejects.toMatchObject({ code: "RAFT_INVALID_OPTION" });
  });
});
