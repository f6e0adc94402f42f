/** Runs the conformance suites on the storage and the transport of their guide. */

import { rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { ownStorage, ownTransport, outputInFolder } from "./readme.support.ts";
import { ROOT } from "../support/paths.ts";

test.each([
  ["storage", ownStorage, "export default myStorage;"],
  ["transport", ownTransport, ""],
])(
  "the documented %s passes the suite as the guide says",
  async (_, guide, exported) => {
    const [program = "", suite = ""] = Array.from(
      guide.matchAll(/```ts\n([^]*?)```/g),
      ([, code]) => code,
    );
    const [own = ""] = program.split(/^const \w+ = await /m);
    const module = join(ROOT, "dist/storage.ts");
    writeFileSync(module, own + exported);
    onTestFinished(() => rmSync(module));

    const output = await outputInFolder(own + suite);

    expect(output).toMatch(/pass \d\d\n. fail 0/);
  },
  120_000,
);
