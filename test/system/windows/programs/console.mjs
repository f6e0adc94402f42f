// Prints the process id, and calls the handlers of Ctrl-C when a file appears, because the tests have no console.
/* oxlint-disable no-console */

import { existsSync } from "node:fs";
import { isMainThread } from "node:worker_threads";

if (isMainThread) {
  console.log(`process ${process.pid}`);
  const timer = setInterval(() => {
    if (!existsSync(process.env.CTRL_C_FILE)) return;
    clearInterval(timer);
    process.emit("SIGINT");
  }, 50).unref();
}
