/** Medians, ratios and their noise. */

export interface Estimate {
  readonly value: number;
  /** Uncertainty as a share of the value. `undefined` if there was only one measurement. */
  readonly noise: number | undefined;
}

/** Returns the middle value, or the mean of the two middle values. 0 for an empty list. */
export function median(values: readonly number[]): number {
  const sorted = values.toSorted((a, b) => a - b);
  const middle = sorted.length / 2;
  return ((sorted[Math.ceil(middle) - 1] ?? 0) + (sorted[Math.floor(middle)] ?? 0)) / 2;
}

export function sum(values: readonly number[]): number {
  return values.reduce((total, value) => total + value, 0);
}

/**
 * Returns the median of the rounds of all clusters. Its noise is half the width of the median's 95 % confidence interval, which lies
 * between two of the sorted values, whatever their distribution. More rounds do not remove a lasting difference between two clusters,
 * so the interval also includes the median of each cluster.
 */
export function estimateOf(clusters: readonly (readonly number[])[]): Estimate {
  const sorted = clusters.flat().toSorted((a, b) => a - b);
  const { length } = sorted;
  const value = median(sorted);
  if (length < 2 || value === 0) return { value, noise: undefined };
  const outside = Math.max(0, Math.floor((length - 1.96 * Math.sqrt(length)) / 2));
  const inside = [...sorted.slice(outside, length - outside), ...clusters.map(median)];
  return { value, noise: (Math.max(...inside) - Math.min(...inside)) / 2 / Math.abs(value) };
}

/** Divides two independent estimates. Returns `undefined` if the divisor is 0. */
export function ratioOf(some: Estimate, other: Estimate): Estimate | undefined {
  if (other.value === 0) return undefined;
  const noise =
    some.noise === undefined || other.noise === undefined
      ? undefined
      : Math.hypot(some.noise, other.noise);
  return { value: some.value / other.value, noise };
}
