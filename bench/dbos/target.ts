/** Runs workflows of DBOS. It calls them directly, which saves the writes and the polling of a queue. */

import { library } from "../libraries.ts";
import { jobDataOf, STEPS, type JobData } from "../load/job-data.ts";
import { settle, type Target } from "../load/target.ts";

export async function dbosTarget(systemDatabaseUrl: string): Promise<Target> {
  const { DBOS } = library("@dbos-inc/dbos-sdk");
  const main = async ({ writer }: JobData): Promise<void> => {
    for (const name of STEPS) await DBOS.runStep(() => Promise.resolve(writer), { name });
  };
  const run = DBOS.registerWorkflow(main, { name: "steps" });
  DBOS.setConfig({ name: "bench", systemDatabaseUrl, logLevel: "error" });
  await DBOS.launch();
  return {
    prepare: () => Promise.resolve(),
    put: refuse,
    get: refuse,
    enqueue: (token, outcome) => settle(run(jobDataOf(token)), token, outcome),
  };
}

function refuse(): never {
  throw new Error("DBOS has no keys");
}
