/** Tests what is special about `Request` and `Response`. `test/package/frameworks.separate.test.ts` uses real frameworks. */

import { expect, test, vi } from "vitest";
import { collectGarbage } from "../../support/garbage.ts";
import { Members, LONG_TIMEOUT } from "./support.ts";

const MIB = 2 ** 20;
const GET = '{"key":"k"}';
const JSON_TYPE = { "content-type": "application/json" };

async function start() {
  const members = await Members.start();
  const { front, handler } = await members.handler();
  return { front, fetch: handler.fetch, client: members.client() };
}

function post(name: string, body: string | ReadableStream | null, more: RequestInit = {}): Request {
  const options = { method: "POST", headers: JSON_TYPE, duplex: "half", body } as const;
  return new Request(`http://localhost/v1/${name}`, { ...options, ...more });
}

test("a body can arrive in parts that are empty or split a character, and a lease needs no address", async () => {
  const { fetch, client } = await start();
  const body = new ReadableStream({
    start(stream) {
      for (const byte of Buffer.from('{"key":"k","value":"ü"}'))
        for (const part of [[byte], []]) stream.enqueue(Uint8Array.from(part));
      stream.close();
    },
  });

  await fetch(post("keys/put", body));

  expect((await client.get("k")).value).toBe("ü");
  expect((await fetch(post("leases/grant", "{}"))).status).toBe(200);
});

test("the header Host is checked, or else the host of the URL, and Origin is refused", async () => {
  const { fetch } = await start();
  const statusOf = async (host: string, headers = {}) =>
    (await fetch(new Request(`http://${host}/readyz`, { headers }))).status;

  expect(await statusOf("[::1]:80")).toBe(200);
  expect(await statusOf("other.example")).toBe(403);
  expect(await statusOf("localhost", { host: "other.example" })).toBe(403);
  expect(await statusOf("localhost", { origin: "http://localhost" })).toBe(403);
});

test("a missing or used body is refused, and so is an argument that is not a Request", async () => {
  const { fetch } = await start();
  const used = post("keys/get", GET);
  await used.text();

  expect((await fetch(post("keys/get", null))).status).toBe(400);
  expect(await (await fetch(used)).json()).toMatchObject({ code: "RAFT_UNSUPPORTED" });
  for (const other of [{ url: used.url }, new Response()])
    await expect(fetch(other as Request)).rejects.toThrow("fetch needs a Request");
});

test("an endless body gets 413, and is neither cancelled nor read forever", async () => {
  const { fetch } = await start();
  const [part, cancel] = [new Uint8Array(MIB), vi.fn<() => void>()];
  let parts = 0;
  const body = new ReadableStream({
    pull: (stream) => ((parts += 1) < 1000 ? stream.enqueue(part) : stream.close()),
    cancel,
  });

  expect((await fetch(post("keys/put", body))).status).toBe(413);

  await fetch(post("keys/get", GET));
  expect(parts).toBeLessThan(70);
  expect(cancel).not.toHaveBeenCalled();
});

test("an upload ends with an error of its stream, with its signal, or after 10 seconds", async () => {
  const { fetch, front } = await start();
  const caller = new AbortController();
  const slow = fetch(post("keys/put", new ReadableStream()));
  const lost = [
    post("keys/put", new ReadableStream({ pull: (stream) => stream.error() })),
    post("keys/put", new ReadableStream(), { signal: caller.signal }),
    post("keys/put", new ReadableStream(), { signal: AbortSignal.abort() }),
  ].map(fetch);

  caller.abort();

  for (const response of await Promise.all(lost))
    expect(await response.json()).toMatchObject({ code: "RAFT_CONNECTION_LOST" });
  for (const fire of front.timers(10_000)) fire();
  expect((await slow).status).toBe(408);
});

test("the signal ends a poll, but a write that was sent still gets its answer", async () => {
  const { fetch, front } = await start();
  const { after } = await front.call("watch/next", { key: "other" });
  const caller = new AbortController();
  const { signal } = caller;
  const poll = fetch(post("watch/next", JSON.stringify({ key: "other", after }), { signal }));
  await front.untilPolls(1);
  const write = fetch(post("keys/put", '{"key":"k","value":1}', { signal }));
  // The timer ends when the body has arrived.
  while (front.timers(10_000).length > 0) await new Promise((resolve) => process.nextTick(resolve));

  caller.abort();

  await poll;
  expect(front.timers()).toEqual([]);
  expect((await write).status).toBe(200);
});

test("a large response counts toward the limit until it is read, cancelled, aborted or a minute old", async () => {
  const { fetch, front, client } = await start();
  const [value, caller] = ["ü".repeat(50_000), new AbortController()];
  await client.put("k", value);
  const get = (more = {}) => fetch(post("keys/get", GET, more));
  const [read, cancelled, slow] = await Promise.all([get(), get(), get()]);
  await get({ signal: caller.signal });
  const reader = slow.body?.getReader();
  await reader?.read();
  expect(front.timers(60_000)).toHaveLength(4);
  // The signal of a request stops working when the request is collected.
  await fetch(post("keys/get", '{"key":"small"}'));
  collectGarbage();

  expect(await read.json()).toMatchObject({ value });
  await cancelled.body?.cancel();
  caller.abort();

  await vi.waitUntil(() => front.timers(60_000).length === 1, LONG_TIMEOUT);
  for (const fire of front.timers(60_000)) fire();
  await expect(reader?.closed).rejects.toThrow("not read in time");
});
