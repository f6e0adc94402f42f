/** Times for the tests of `testCluster`. */

export const MINUTE = 60_000;
export const HOUR = 60 * MINUTE;
export const DAY = 24 * HOUR;
export const now = new Date("2030-01-01T00:00:00Z");
