/** The seed of all random tests. It is new in each night, and otherwise fixed, so that a commit has one result. `SEED` sets it. */

import { randomInt } from "node:crypto";

const { MODE, SEED } = process.env;

export const seed: number = Number(SEED ?? (MODE === "nightly" ? randomInt(2 ** 31) : 1));
