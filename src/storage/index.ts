/** Exports of `quorate/storage`: storage in a folder, and the storage interface. */

export { fileStorage } from "./file-storage.ts";
export type { FileStorageOptions } from "./file-storage.ts";
export { emptySnapshot, MAX_CHUNK_BYTES } from "../interfaces/storage.ts";
export type { FoundingRecord } from "../core/founding.ts";
export type {
  DiskUsage,
  SpaceLevel,
  EntryRange,
  OpenedStorage,
  Storage,
  StorageIdentity,
} from "../interfaces/storage.ts";
