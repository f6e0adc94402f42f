/** The default source of randomness, for timeouts and ids. Do not use it for secrets. */

import { randomInt } from "node:crypto";

/** Returns a number from 0 to below 1. */
export function systemRandom(): number {
  return randomInt(2 ** 32) / 2 ** 32;
}

/** 64 random bits, made of two numbers from 0 up to but not including 1. */
export function randomBits(random: () => number): bigint {
  const half = (): bigint => BigInt((random() * 2 ** 32) >>> 0);
  return (half() << 32n) | half();
}

/** 32 random bits as 8 hexadecimal digits, made of a number from 0 up to but not including 1. */
export function randomHex(random: () => number): string {
  return Math.floor(random() * 2 ** 32)
    .toString(16)
    .padStart(8, "0");
}

/** 128 random bits as 32 hexadecimal digits, so that no two ids are the same. */
export function randomId(random: () => number): string {
  return Array.from({ length: 4 }, () => randomHex(random)).join("");
}
