/** Lets a service run queries on the database of its member. Only a service with machines loads this file. */

import { systemClock } from "../../raft/interfaces/clock.ts";
import type { Logger } from "../../raft/interfaces/logger.ts";
import { fittedCache } from "../../raft/util/platform.ts";
import { LevelHost } from "../../raft/tables/level-host.ts";
import { survivable } from "../client/jobs/unhandled-rejections.ts";
import { CallerQueries } from "../member/machines/caller-queries.ts";
import { STORE_BOUNDS } from "../protocol/bounds.ts";
import type { MirrorLink, OwnQueries } from "../protocol/shared-memory.ts";

/** Returns the host of the database for one start of the member, and a function that makes the queries on it. */
export function queryHost(logger: Logger): {
  store: LevelHost;
  queries: (link: MirrorLink) => OwnQueries;
} {
  const store = new LevelHost();
  const bounds = { ...STORE_BOUNDS, cacheBytes: fittedCache(STORE_BOUNDS.cacheBytes) };
  const parts = { store, logger, survivable, bounds, clock: systemClock };
  return { store, queries: (link) => new CallerQueries(link, parts) };
}
