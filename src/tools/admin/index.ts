/** Exports of `quorate/admin`, for tools that work with the data of a cluster: backup files, exports, recovery, the log, and the dashboard. */

export { describeBackup, readBackup, writeBackup } from "../../raft/storage/backup-file.ts";
export { encodeBackup } from "../../raft/codec/backups.ts";
export type { Backup } from "../../raft/interfaces/state-machine.ts";
export { readLog, verifyLog } from "./log.ts";
export type { DescribedEntry, LogContent, LogRange, LogVerdict } from "./log.ts";
export type { Damage } from "../../raft/storage/log/inspection.ts";
export { restoreBackup } from "../../replicate/member/backups.ts";
export { bootstrapCluster, resumeJobs, withJobs } from "./bootstrap.ts";
export type { FirstMember } from "./bootstrap.ts";
export { rescueRunning, rescueStopped } from "./rescue.ts";
export type { Rescued, RescueOptions, RescueSource, StoppedMember } from "./rescue.ts";
export { checkBackup, exportBackup } from "./export.ts";
export type { BackupSummary, ExportOptions } from "./export.ts";
export type { ExportCounts } from "./lines.ts";
export { importFile } from "./import.ts";
export type { ImportCounts, ImportOptions } from "./import.ts";
export { dashboardHandler } from "../dashboard/handler.ts";
export type { DashboardHandler, DashboardOptions } from "../dashboard/handler.ts";
export { checkRelease, steerRelease } from "./releases.ts";
export { describeRollout } from "../dashboard/rollout.ts";
export type { RolloutInfo } from "../dashboard/rollout.ts";
export { listSizes } from "../dashboard/usage.ts";
export type { SizeInfo } from "../../store/protocol/queries.ts";
