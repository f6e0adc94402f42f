/** Runs a member with `embed`. Takes the arguments of `quorate node`, and uses the built package. */

import { pathToFileURL } from "node:url";
import { parseArgs } from "node:util";
import { embed } from "../../../dist/bundles/src/index.js";

const text = { type: "string" };
const options = { id: text, peers: text, data: text, modules: text };
const { values } = parseArgs({ options, allowPositionals: true });
await embed({ ...values, modules: pathToFileURL(values.modules) });
