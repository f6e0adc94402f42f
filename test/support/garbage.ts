/** Runs the garbage collector. Without that, a measurement of memory depends on what earlier tests have left in the heap. */

import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";

export function collectGarbage(): void {
  setFlagsFromString("--expose-gc");
  const gc = runInNewContext("gc") as () => void;
  gc();
  // V8 frees buffers in the background, and finishes that before the next collection.
  gc();
}
