// Runs the service in three workers of node:cluster. They share the data folder: one runs the member, and another takes over if it dies.

import cluster from "node:cluster";

if (cluster.isPrimary) {
  let isStopping = false;
  for (let count = 0; count < 3; count += 1) start();

  for (const name of ["SIGTERM", "SIGINT"]) process.once(name, () => {
    isStopping = true;
    for (const worker of Object.values(cluster.workers ?? {})) worker?.process.kill("SIGTERM");
  });

  function start() {
    const worker = cluster.fork();
    let hasListened = false;
    worker.once("listening", () => (hasListened = true));
    worker.once("exit", () => {
      if (isStopping) return;
      // A worker that fails before it listens would fail again.
      if (hasListened) start();
      else process.exitCode = 1;
    });
  }
} else {
  await import("./server.ts");
}
