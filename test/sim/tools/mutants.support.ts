/** The known bugs. */
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { readMutants } from "../../../sim/tools/mutants/mutant.ts";

export const root = fileURLToPath(new URL("../../..", import.meta.url));

export const mutants = readMutants(join(root, "test", "mutants"));
