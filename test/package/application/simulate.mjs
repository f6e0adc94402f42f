// Prints the hashes of the simulations.

import { simulation } from "./simulation.mjs";

process.stdout.write(`${await simulation()}\n`);
