/** The code with which a service reads the database of its member. Only a service with machines loads it. */

export { LevelHost } from "../../raft/tables/level-host.ts";
export { CallerQueries } from "../member/machines/caller-queries.ts";
