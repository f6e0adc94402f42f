/** Formats numbers and times for people. */

const whole = new Intl.NumberFormat("en-US", { maximumFractionDigits: 0 });
const precise = new Intl.NumberFormat("en-US", { maximumFractionDigits: 1 });

/** Returns a number without decimals, or with one if it is small. */
export function count(value: number): string {
  return value > 0 && value < 9.5 ? precise.format(value) : whole.format(value);
}

export function milliseconds(value: number): string {
  return value < 10_000 ? `${count(value)} ms` : duration(value);
}

/** Returns a number of bytes as text, such as 34 MB. */
export function size(bytes: number): string {
  const units = ["B", "kB", "MB", "GB", "TB"];
  const at = Math.min(units.length - 1, Math.floor(Math.log10(Math.max(1, bytes)) / 3));
  return `${count(bytes / 1000 ** at)} ${units[at]}`;
}

/** Returns a duration in the largest unit that fits. */
export function duration(ms: number): string {
  const seconds = Math.round(ms / 1000);
  if (seconds < 100) return `${seconds} s`;
  const minutes = Math.round(seconds / 60);
  if (minutes < 100) return `${minutes} min`;
  const hours = Math.round(minutes / 60);
  return hours < 48 ? `${hours} h` : `${Math.round(hours / 24)} days`;
}

/** Returns the time of day of a moment in milliseconds since 1970. */
export function timeOfDay(time: number): string {
  return new Date(time).toLocaleTimeString("en-GB");
}

/** Joins names: a, b and c. */
export function list(names: readonly string[]): string {
  return new Intl.ListFormat("en-GB").format(names);
}
