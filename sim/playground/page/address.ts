/** Keeps the run in the address of the page, so that a reload and the browser's Back button bring it back. */

import { fragmentOf } from "../link.ts";
import type { Player, Scene } from "./player.ts";

/** Minimum time between two updates for a moving clock. Browsers refuse a page that changes its address too often. */
const INTERVAL_MS = 400;

export class Address {
  readonly #player: Player;
  readonly #version: string;
  /** The fragment that belongs to the scene. If the address has another one, the visitor is about to open that. */
  #own = "";
  /** A short fragment such as `lesson=election`, which stays as long as it names the run. */
  #short: { readonly fragment: string; readonly run: string } | undefined;
  #written: { readonly scene: Scene; readonly timeUs: number } | undefined;
  #timer: ReturnType<typeof setTimeout> | undefined;

  constructor(player: Player, version: string) {
    this.#player = player;
    this.#version = version;
  }

  /** Notes that the player has opened what the address names. */
  onOpened(isShort: boolean): void {
    const { scene, timeUs } = this.#player;
    this.#own = location.hash.slice(1);
    this.#short = isShort ? { fragment: this.#own, run: runOf(scene) } : undefined;
    this.#written = { scene, timeUs };
  }

  /** Updates the address: at once for another run, and soon for another time. */
  update(): void {
    const { scene, timeUs } = this.#player;
    if (scene !== this.#written?.scene) void this.#write();
    else if (timeUs !== this.#written.timeUs)
      this.#timer ??= setTimeout(() => void this.#write(), INTERVAL_MS);
  }

  /** Makes the address a link to the present moment, even if a short one names the run. */
  async share(): Promise<void> {
    this.#short = undefined;
    await this.#write();
  }

  async #write(): Promise<void> {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    const { scene, timeUs } = this.#player;
    const written = (this.#written = { scene, timeUs });
    const { schedule, lesson, step, bug, isBugOn } = scene;
    const fragment =
      this.#short?.run === runOf(scene)
        ? this.#short.fragment
        : await fragmentOf({
            version: this.#version,
            schedule,
            timeUs,
            bug: isBugOn === true ? bug?.id : undefined,
            story: { lesson: lesson?.id, step, bug: isBugOn === true ? undefined : bug?.id },
          });
    const isCurrent = written === this.#written && location.hash.slice(1) === this.#own;
    if (!isCurrent || fragment === this.#own) return;
    history.replaceState(undefined, "", `#${fragment}`);
    this.#own = location.hash.slice(1);
  }
}

/** Returns what tells runs apart. Their duration does not count, because it grows while they play. */
function runOf({ schedule, isBugOn }: Scene): string {
  return JSON.stringify([{ ...schedule, durationMs: 0 }, isBugOn]);
}
