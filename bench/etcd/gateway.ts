/** Requests to the JSON gateway of etcd's members. Each function asks again and again, so that it hardly adds to the time that etcd needs. */

/** A server with many keys can take minutes to load them. */
const LOAD_TIMEOUT_MS = 10 * 60_000;
const TIMEOUT_MS = 30_000;

const RETRY_MS = 10;

const KEY = Buffer.from("key-000001").toString("base64");

interface Status {
  readonly header: { readonly member_id: string };
  readonly leader?: string;
}

/** Resolves when a member answers a linearizable read. */
export async function untilReadable(url: string): Promise<void> {
  await firstAnswer(() => `${url}/v3/kv/range`, { key: KEY }, LOAD_TIMEOUT_MS, 1);
}

/**
 * Resolves when one of the members has acknowledged a write. It sends new writes without waiting for the former ones: a write that a
 * member has passed on to a dead leader only fails after seven seconds.
 */
export async function writeToAny(urls: readonly string[]): Promise<void> {
  const urlOf = (attempt: number): string => `${urls[attempt % urls.length]}/v3/kv/put`;
  await firstAnswer(urlOf, { key: KEY, value: KEY }, TIMEOUT_MS, Infinity);
}

export async function isLeader(url: string): Promise<boolean> {
  const status = await firstAnswer(() => `${url}/v3/maintenance/status`, {}, TIMEOUT_MS, 1);
  const { header, leader } = status as Status;
  return header.member_id === leader;
}

/** Sends a request every few milliseconds, and resolves with the first successful answer. */
function firstAnswer(
  urlOf: (attempt: number) => string,
  request: object,
  timeoutMs: number,
  maxInFlight: number,
): Promise<unknown> {
  const deadline = performance.now() + timeoutMs;
  const inFlight = new Set<AbortController>();
  let attempts = 0;
  let timer: NodeJS.Timeout | undefined;
  return new Promise((resolve, reject) => {
    const attempt = (): void => {
      if (performance.now() > deadline)
        return reject(new Error(`${urlOf(0)} has not answered within ${timeoutMs} ms`));
      timer = setTimeout(attempt, RETRY_MS);
      if (inFlight.size >= maxInFlight) return;
      const controller = new AbortController();
      inFlight.add(controller);
      post(urlOf(attempts++), request, controller.signal).then(resolve, () =>
        inFlight.delete(controller),
      );
    };
    attempt();
  }).finally(() => {
    clearTimeout(timer);
    for (const controller of inFlight) controller.abort();
  });
}

async function post(url: string, request: object, signal: AbortSignal): Promise<unknown> {
  const response = await fetch(url, { method: "POST", body: JSON.stringify(request), signal });
  const answer: unknown = await response.json();
  if (!response.ok) throw new Error(JSON.stringify(answer));
  return answer;
}
