/** Loaded first in each thread. It lets V8 only mark the functions that were called, which takes a third less time than counting each block. */

import { Session } from "node:inspector";

// The mode belongs to the thread, so it also applies to the report that `NODE_V8_COVERAGE` writes.
const session = new Session();
session.connect();
session.post("Profiler.enable");
session.post("Profiler.startPreciseCoverage", { callCount: false, detailed: false });
