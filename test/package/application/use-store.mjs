// The part of the scenario that needs only a client.

/** Adds a job while it holds a lock, runs the job, and closes the client. Returns the number of all jobs that have finished so far. */
export async function useStore(client) {
  const before = (await client.get("jobs")).value ?? 0;
  const lock = await client.lock("orders").acquire();
  await client.queue("mail").enqueue({ token: lock.token });
  await lock.release();

  const stopping = new AbortController();
  const { signal } = stopping;
  const worker = client.queue("mail").work((_, tx) => tx.increment("jobs"), { signal });
  let jobs = before;
  while (jobs === before) jobs = (await client.get("jobs")).value ?? 0;
  stopping.abort();
  await worker;
  await client.close();
  return jobs;
}
