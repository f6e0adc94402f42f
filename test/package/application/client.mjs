// Uses a cluster that runs elsewhere.

import { connect } from "quorate";
import { useStore } from "./use-store.mjs";

const client = connect({ endpoints: process.env.ENDPOINTS.split(","), timeoutMs: 30_000 });
void useStore(client).then((jobs) => process.stdout.write(`jobs: ${jobs}\n`));
