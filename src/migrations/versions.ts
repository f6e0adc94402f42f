/**
 * The earlier format versions that this build reads. It writes only the current ones.
 *
 * This folder has all code that knows an earlier format, and `migrations/store/` adds the records of the store. A reader calls it once, where
 * the data comes in. "The preview" is commit bbb12643, the build before 0.4.0.
 */

/** The format versions of the preview. */
const PREVIEW = {
  log: 22,
  keyValue: 1,
  backup: 12,
  database: 4,
  tablesSnapshot: 2,
} as const;

export type Format = keyof typeof PREVIEW;

/** The earlier versions of each format. When a version rises, add the former one here. */
const EARLIER: Readonly<Record<Format, readonly unknown[]>> = {
  log: [PREVIEW.log],
  keyValue: [PREVIEW.keyValue],
  backup: [PREVIEW.backup],
  database: [PREVIEW.database],
  tablesSnapshot: [PREVIEW.tablesSnapshot],
};

/** Whether `version` is an earlier version of the format that this build still reads. */
export function isEarlier(format: Format, version: unknown): version is number {
  return EARLIER[format].includes(version);
}
