/** Results of a run. All sections record their figures in the same form, so tables, plots and ratios are made in one way. */

import type { Counts } from "./load/histogram.ts";
import type { Section } from "./options.ts";
import type { Quietness } from "./quiet-watch.ts";
import type { SystemName } from "./system.ts";

/** The size of a load, such as 64 clients. */
export interface Load {
  readonly count: number;
  /** In the plural. */
  readonly unit: string;
}

/** Names a row of a table. */
export interface Label {
  /** The quantity with its unit, such as `writes/s`. */
  readonly what: string;
  readonly load?: Load | undefined;
  /** Whether the summary leaves this row out. */
  readonly isDetail?: boolean;
}

/** All measurements of one quantity, for one system under one load. */
export interface Figure extends Label {
  readonly section: Section;
  readonly system: SystemName;
  /** For each cluster, the value of each round. Each build has two clusters if builds are compared. */
  readonly clusters: readonly (readonly number[])[];
}

/** The latencies of one measurement of an open loop. */
export interface Distribution {
  readonly system: SystemName;
  readonly load: Load;
  readonly latency: Counts;
}

/** The failed operations of a system in a section. */
export interface Failure {
  readonly section: Section;
  readonly system: SystemName;
  readonly count: number;
  /** Message of the first error. */
  readonly message: string;
}

export interface Measurements {
  readonly figures: readonly Figure[];
  readonly distributions: readonly Distribution[];
  readonly failures: readonly Failure[];
}

export interface Results extends Measurements {
  readonly host: string;
  /** The round trip that `--rtt` has put between the members, in milliseconds. */
  readonly rttMs?: number | undefined;
  /** Describes the cluster of `--endpoints`. Then `host` has only sent the load. */
  readonly running?: string | undefined;
  readonly versions: Readonly<Record<string, string>>;
  readonly command: string;
  readonly tookMs: number;
  /** Whether the clusters were warmed up before they were measured. */
  readonly wasWarm: boolean;
  readonly quietness: Quietness;
  /** For each system that could not be compared, a text that says how to get it. */
  readonly absent: readonly string[];
  /** For each section that could not be finished, a text with the reason. */
  readonly errors: readonly string[];
}
