/** The data of the run that the page shows, and the colours and texts that its parts share. */

import type { Message, CallOutcome, ReportData, ServiceBar } from "../report-page.ts";

export const run = JSON.parse(element("data").textContent) as ReportData;
export const isService = run.bars !== undefined;
export const bars: readonly ServiceBar[] = run.bars ?? [];
export const lastingFaults = run.faults.filter(({ fromUs, toUs }) => toUs > fromUs);

export const RED = "#d11f2f";
export const OUTCOME_COLORS: Readonly<Record<CallOutcome, string>> = {
  ok: "#4fae74",
  rejected: "#8492a6",
  unknown: "#e0a416",
  open: "#c5ccd6",
};
const TERM_COLORS = [
  "#6b5bd2",
  "#2f6fd0",
  "#e07b16",
  "#1c9a6c",
  "#b23fb0",
  "#c7a008",
  "#17a2b8",
  "#d6567f",
];

/** Approximate width of a character of a label, in pixels. */
export const CHARACTER_WIDTH = 6.3;

export function element(id: string): HTMLElement {
  return document.getElementById(id) as HTMLElement;
}

export function checkbox(id: "squeeze" | "members" | "heartbeats" | "past"): HTMLInputElement {
  return element(id) as HTMLInputElement;
}

/** Term 0 is grey. */
export function colorOfTerm(term: number): string {
  return TERM_COLORS[(term - 1) % TERM_COLORS.length] ?? "#8492a6";
}

export function isHeartbeat({ type }: Message): boolean {
  return type.startsWith("Heartbeat");
}

export function isFault({ type }: ServiceBar): boolean {
  return type === "death" || type === "pause";
}

export function timeText(us: number): string {
  return `${(us / 1000).toFixed(Math.floor(us) % 1000 === 0 ? 0 : 3)} ms`;
}

export function periodText({ fromUs, toUs }: Readonly<Record<"fromUs" | "toUs", number>>): string {
  return `${timeText(fromUs)} to ${timeText(toUs)}`;
}

export function escaped(text: string): string {
  return text.replaceAll(/[&<>"]/g, (character) => `&#${character.charCodeAt(0)};`);
}

/** Shortens a label to this width. */
export function shortened(text: string, pixels: number): string {
  const room = Math.floor(pixels / CHARACTER_WIDTH);
  if (text.length <= room) return text;
  return room < 5 ? "" : `${text.slice(0, room - 1)}…`;
}
