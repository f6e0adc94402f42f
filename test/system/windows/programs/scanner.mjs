// Keeps a file open without sharing until Ctrl-C, like a virus scanner.
/* oxlint-disable no-console */

import { openSync } from "node:fs";

openSync(process.argv[2], 0x1000_0000);
const timer = setInterval(() => undefined, 1000);
process.once("SIGINT", () => clearInterval(timer));
console.log("holds the file");
