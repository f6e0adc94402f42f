/** The known bugs. */
import { join } from "node:path";
import { readMutants } from "../../../sim/tools/mutants/mutant.ts";
import { ROOT } from "../../support/paths.ts";

export const mutants = readMutants(join(ROOT, "test", "mutants"));
