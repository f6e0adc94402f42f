/** Runs clusters of the key-value store whose nodes get a build with a next format at their first restart. */

import { expect, test } from "vitest";
import { runApplication } from "../../../../sim/simulator/cluster/run.ts";
import { generate } from "../../../../sim/simulator/profiles/generate.ts";
import { kvApplication } from "../../../../sim/simulator/store/application.ts";
import { decodeCommand, FORMAT_VERSION } from "../../../../src/store/protocol/commands.ts";

test.each([57, 67])(
  "the cluster of seed %i raises its format version in the middle of faults",
  async (seed) => {
    const schedule = generate(seed, { nodes: 3, durationMs: 8000, operationsPerSecond: 5 });
    let isRaised = false;
    const member: typeof kvApplication.member = (place) => {
      const built = kvApplication.member(place);
      return {
        ...built,
        whileLeading(cluster) {
          const command = built.whileLeading?.(cluster);
          const decoded = command && decodeCommand(command, FORMAT_VERSION);
          isRaised ||= decoded?.type === "format" && decoded.version > FORMAT_VERSION;
          return command;
        },
      };
    };

    const { violation } = await runApplication(
      { ...kvApplication, member },
      { ...schedule, upgrades: true },
    );

    expect({ violation, isRaised }).toEqual({ violation: undefined, isRaised: true });
  },
);
