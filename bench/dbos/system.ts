/** One PostgreSQL, and a process that runs workflows of DBOS on it. */

import { Child } from "../child.ts";
import { measureWith, type System } from "../system.ts";
import { startPostgres } from "./postgres.ts";

/** `programs` is the folder of PostgreSQL's programs. */
export async function startDbos(programs: string): Promise<System> {
  const server = await startPostgres(programs);
  try {
    const load = await Child.node("load-process.js", "dbos", server.url);
    return {
      name: "DBOS",
      measure: (job) => measureWith(load, [server.pid], job),
      stop: () => load.kill().then(() => server.stop()),
    };
  } catch (error) {
    await server.stop();
    throw error;
  }
}
