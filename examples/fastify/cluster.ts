// Runs the service in three workers of node:cluster. They share the data folder: one runs the member, and another takes over if it dies.

import cluster from "node:cluster";

if (cluster.isPrimary) {
  // The workers accept connections themselves. Node's default scheduler can leave a request hanging when a worker dies.
  cluster.schedulingPolicy = cluster.SCHED_NONE;
  let isStopping = false;
  for (let count = 0; count < 3; count += 1) start();

  for (const name of ["SIGTERM", "SIGINT"]) process.once(name, () => {
    isStopping = true;
    if (process.platform === "win32") return;    // Ctrl-C has reached all workers, and `kill` would not let them finish
    for (const worker of Object.values(cluster.workers ?? {})) worker?.process.kill("SIGTERM");
  });

  function start(attempt = 1) {
    const worker = cluster.fork();
    let hasListened = false;
    worker.once("listening", () => (hasListened = true));
    worker.once("exit", (code, signal) => {
      if (isStopping) return;
      console.error(`worker ${worker.process.pid} has ended with ${signal ?? `the exit code ${code}`}`);
      if (hasListened) start();
      else if (attempt < 5) start(attempt + 1);
      else {
        console.error(`the worker is not replaced, because ${attempt} in a row have ended before they listened`);
        process.exitCode = 1;
      }
    });
  }
} else {
  await import("./server.ts");
}
