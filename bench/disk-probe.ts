/** Measures the disk that holds the data of the tested systems: duration of a sync, and bytes written. */

import { closeSync, fdatasyncSync, openSync, readFileSync, statSync, writeSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { removeScratch, scratchFolder } from "../sim/simulator/util/scratch.ts";
import { median } from "./statistics.ts";

const BLOCK = Buffer.alloc(4096, 120);

/** Appends and syncs 4 KiB `count` times. Returns the median duration in milliseconds. */
export function syncTimeMs(count: number): number {
  const folder = scratchFolder("bench-sync");
  const file = openSync(join(folder, "file"), "a");
  const times = Array.from({ length: count }, () => {
    const start = performance.now();
    writeSync(file, BLOCK);
    fdatasyncSync(file);
    return performance.now() - start;
  });
  closeSync(file);
  removeScratch(folder);
  return median(times);
}

/** Unit of `/proc/diskstats`, whatever the real sector size of the disk. */
const SECTOR_BYTES = 512;

/**
 * Returns the number of bytes that all processes have written to the disk, or 0 if Linux has no figure for the device. The
 * figures per process are useless here: they count a whole folio of up to 1 MiB for each changed byte.
 */
export function diskBytesWritten(): number {
  try {
    return bytesWrittenIn(readFileSync("/proc/diskstats", "utf8"), statSync(tmpdir()).dev);
  } catch {
    return 0;
  }
}

/** Reads the tenth field of the device's line: `major minor name reads merged sectors ms writes merged sectors ...` */
export function bytesWrittenIn(diskstats: string, device: number): number {
  // The layout of `dev_t` in glibc, for values below 2^32.
  const major = (device >>> 8) & 0xfff;
  const minor = (device & 0xff) | ((device >>> 12) & 0xfff00);
  const lines = diskstats.split("\n").map((line) => line.trim().split(/\s+/));
  const fields = lines.find((line) => Number(line[0]) === major && Number(line[1]) === minor);
  return Number(fields?.[9] ?? 0) * SECTOR_BYTES;
}
