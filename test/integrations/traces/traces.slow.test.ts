/** Tests `instrument` with the real SDK of OpenTelemetry. */

import * as otel from "@opentelemetry/api";
import { AsyncLocalStorageContextManager } from "@opentelemetry/context-async-hooks";
import { W3CTraceContextPropagator } from "@opentelemetry/core";
import { TracerProvider } from "@opentelemetry/sdk-trace";
import type { TracerProviderOptions, ReadableSpan } from "@opentelemetry/sdk-trace";
import * as conventions from "@opentelemetry/semantic-conventions/incubating";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { defineModule, table, workflow, type Client } from "../../../src/index.ts";
import { partsOf } from "../../../src/store/client/client.ts";
import { httpHandler } from "../../../src/integrations/http/index.ts";
import { instrument } from "../../../src/integrations/traces/index.ts";
import { decodeCommand, encodeCommand } from "../../../src/store/protocol/commands.ts";
import { testCluster } from "../../../src/store/testing/index.ts";

const SECRET = "s3cret";
const [TRACE_ID, SPAN_ID] = ["a1".repeat(16), "b2".repeat(8)];
const TRACEPARENT = `00-${TRACE_ID}-${SPAN_ID}-01`;

const shop = defineModule("shop", {
  tables: { orders: table<string>() },
  commands: {
    order({ orders, enqueue }, id: string) {
      orders.set(id, SECRET);
      enqueue("q", SECRET, { id });
    },
    refuse(_, reason: string) {
      throw new RangeError(reason);
    },
  },
  queries: { find: ({ orders }, id: string) => orders.get(id) },
});

/** Registers the SDK, and starts a cluster with a traced client. */
async function start({ spanProcessors = [], ...config }: TracerProviderOptions = {}) {
  const spans: ReadableSpan[] = [];
  const open = new Set<unknown>();
  const recorder = {
    onStart: (span: unknown) => void open.add(span),
    onEnd: (span: ReadableSpan) => {
      if (open.delete(span)) spans.push(span);
    },
    forceFlush: idle,
    shutdown: idle,
  };
  otel.trace.setGlobalTracerProvider(
    new TracerProvider({ ...config, spanProcessors: [recorder, ...spanProcessors] }),
  );
  otel.context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());
  otel.propagation.setGlobalPropagator(new W3CTraceContextPropagator());
  onTestFinished(() => {
    for (const api of [otel.trace, otel.context, otel.propagation]) api.disable();
  });
  const db = await testCluster({ modules: [shop] });
  onTestFinished(() => db.close());
  instrument(db);
  const pathOf = ({ name, parentSpanContext: parent }: ReadableSpan): string => {
    if (parent === undefined) return name;
    const found = spans.find((span) => span.spanContext().spanId === parent.spanId);
    return `${found ? pathOf(found) : "?"} > ${name}`;
  };
  return {
    db,
    spans,
    open,
    /** Returns each span that has ended, with its ancestors. */
    paths: () => spans.map(pathOf).toSorted(),
    named: (name: string) => spans.filter((span) => span.name === name),
  };
}

function inSpan<Value>(name: string, run: () => Value): Promise<Awaited<Value>> {
  return otel.trace.getTracer("test").startActiveSpan(name, async (span): Promise<never> => {
    try {
      return (await run()) as never;
    } finally {
      span.end();
    }
  });
}

const orderWith = (ship: () => unknown) =>
  workflow(async (_, flow) => {
    await flow.step("charge", () => 1);
    await flow.step("ship", ship);
  });

const idle = () => Promise.resolve();
const traceIdOf = (span: ReadableSpan | undefined) => span?.spanContext().traceId;
const linksOf = (span: ReadableSpan | undefined) => span?.links.map((link) => link.context.spanId);

describe("the context", () => {
  const ways: Record<string, (db: Client) => Promise<unknown>> = {
    "send q": (db) => db.queue("q").enqueue(1),
    "publish news": (db) => db.topic("news").publish(1),
    "command shop.order": (db) => db.use(shop).order("7"),
    "transaction (function)": (db) => db.transaction((tx) => tx.enqueue("q", 1)),
    "transaction (enqueueMany)": (db) => db.queue("q").enqueueMany([{ data: 1 }]),
    "transaction (else)": (db) =>
      db.transaction({
        when: [{ key: "k", expected: { type: "index", modifiedIndex: 1 } }],
        then: [],
        else: [{ type: "enqueue", queue: "q", data: 1 }],
      }),
  };

  test.each(Object.entries(ways))("a job is in the trace of its %s", async (title, add) => {
    const { db, paths } = await start();
    await db.topic("news").subscribe("q");
    void db.queue("q").work(() => inSpan("mine", () => undefined));

    await inSpan("request", () => add(db));
    await db.advance(0);

    const call = `request > ${title.replace(/ \(.*/, "")}`;
    expect(paths()).toEqual(["request", call, `${call} > process q`, `${call} > process q > mine`]);
  });

  test("each of many concurrent calls gives its job its own context", async () => {
    const { db, named } = await start();
    const traces = new Map<string, string | undefined>();
    void db.queue("q").work(() => undefined);

    await Promise.all(
      Array.from({ length: 40 }, (_, at) =>
        inSpan("request", () => {
          const id = `${at}`;
          traces.set(id, otel.trace.getActiveSpan()?.spanContext().traceId);
          return at % 2 === 0 ? db.use(shop).order(id) : db.queue("q").enqueue(1, { id });
        }),
      ),
    );
    await db.advance(0);

    const seen = named("process q").map(
      (span) => [span.attributes["messaging.message.id"], traceIdOf(span)] as const,
    );
    expect(new Map(seen)).toEqual(traces);
  });

  test("the writes and the command of a handler or a step carry its context", async () => {
    const { db, paths } = await start();
    void db.queue("q").work(() => undefined);
    void db.queue("plain").work((_, tx) => {
      tx.enqueue("q", 1);
      tx.use(shop).order("1");
    });
    void db.queue("flow").work(
      workflow(async (_, flow) => {
        await flow.step("add", ({ tx }) => void tx.enqueue("q", 1));
        await flow.step("order", ({ tx }) => tx.use(shop).order("2"));
      }),
    );

    for (const name of ["plain", "flow"]) await db.queue(name).enqueue(1);
    await db.advance(0);

    expect(paths().filter((path) => path.endsWith("process q"))).toEqual([
      "send flow > step add > process q",
      "send flow > step order > process q",
      "send plain > process plain > process q",
      "send plain > process plain > process q",
    ]);
  });

  test("a repeated request finds its job, which stays in the first trace through retries and a redrive", async () => {
    const { db, paths } = await start();
    const queue = db.queue("q");
    const add = () => queue.enqueue(1, { id: "7", maxAttempts: 2 });
    await inSpan("first", add);

    expect((await inSpan("second", add)).status).toBe("exists");
    void queue.work(() => Promise.reject(new Error("no")));
    await db.advance(10_000);
    await queue.redrive();
    await db.advance(0);

    expect(paths().filter((path) => path.includes("process"))).toEqual(
      Array.from({ length: 3 }, () => "first > send q > process q"),
    );
  });

  test("a job that is replaced moves to the trace of the last call", async () => {
    const { db, paths } = await start();
    for (const name of ["first", "second"])
      await inSpan(name, () => db.queue("q").enqueue(name, { key: "k", replace: true }));

    void db.queue("q").work(() => undefined);
    await db.advance(0);

    expect(paths()).toContain("second > send q > process q");
  });

  test.each([
    [1, "a=1,b=2", "a=1,b=2"],
    [0, "a=1", "a=1"],
    [1, ["a", "b", "c"].map((key) => `${key}=${"x".repeat(200)}`).join(), undefined],
  ])("the flags %i and a tracestate of at most 512 characters reach the job", async (...row) => {
    const [traceFlags, state, expected] = row;
    const { db, spans } = await start();
    const traceState = { serialize: () => state } as otel.TraceState;
    const parent = { traceId: TRACE_ID, spanId: SPAN_ID, traceFlags, traceState };
    let seen: otel.SpanContext | undefined;
    void db.queue("q").work(() => void (seen = otel.trace.getActiveSpan()?.spanContext()));

    await otel.context.with(otel.trace.setSpanContext(otel.ROOT_CONTEXT, parent), () =>
      db.queue("q").enqueue(1),
    );
    await db.advance(0);

    expect(seen).toMatchObject({ traceId: TRACE_ID, traceFlags });
    expect(seen?.traceState?.serialize()).toBe(expected);
    expect(spans).toHaveLength(2 * traceFlags);
  });

  test.each([
    `${TRACEPARENT} 0 ${"x".repeat(513)}`,
    `${TRACEPARENT} 0 é`,
    `${TRACEPARENT} 1000 `,
    `${TRACEPARENT.replace(TRACE_ID, "0".repeat(32))} 0 `,
    "",
  ])("a member refuses a command with an invalid context (%#)", (invalid) => {
    const job = {
      type: "enqueue",
      queue: "q",
      id: "i",
      data: "1",
      key: "k",
      replace: true,
    } as const;
    const plain = Buffer.from(encodeCommand(job));
    const withText = (text: string): Buffer => {
      const head = Buffer.of(0xda, 0, 0);
      head.writeUInt16BE(Buffer.byteLength(text), 1);
      // The second byte has the number of fields.
      const kind = Buffer.of(plain.readUInt8(0), plain.readUInt8(1) + 1);
      return Buffer.concat([kind, plain.subarray(2), head, Buffer.from(text)]);
    };

    const trace = `${TRACEPARENT} 0 ${"x".repeat(512)}`;
    expect(decodeCommand(withText(trace), 1)).toMatchObject({ ...job, trace });
    expect(decodeCommand(withText(invalid), 1)).toBeUndefined();
  });

  test("a client that is not traced sends no context, and its worker runs the jobs of a traced one", async () => {
    const { db, paths } = await start();
    const other = db.connect();
    const propose = vi.spyOn(partsOf(other).calls, "propose");
    void other.queue("q").work((job, tx) => void tx.enqueue("next", job.data));

    await inSpan("request", () =>
      Promise.all([db, other].map((each) => each.use(shop).order("7"))),
    );
    await db.advance(0);

    expect((await db.queue("next").status()).waiting).toBe(1);
    expect(paths()).toEqual(["request", "request > command shop.order"]);
    const sent = propose.mock.calls.map(([bytes]) => Buffer.from(bytes).toString("latin1")).join();
    expect(sent).toContain("next");
    expect(sent).not.toMatch(/00-[\da-f]{32}/);
  });
});

describe("a workflow", () => {
  test("each attempt of a step and an undo has one span, and none is open during a wait", async () => {
    const { db, paths, open, named } = await start();
    const other = db.connect();
    instrument(other);
    const order = workflow(async (_, flow) => {
      await flow.step("reserve", () => inSpan("mine", () => db.get("k")), { undo: () => 0 });
      await flow.sleep("pause", 60_000);
      await flow.receive("paid");
      await flow.step("ship", () => Promise.reject(new TypeError(SECRET)), { maxAttempts: 2 });
    });
    void other.queue("q").work(order);

    await db.queue("q").enqueue(1, { id: "7" });
    await db.advance(1000);
    expect(open.size).toBe(0);
    await other.crash();
    void db.queue("q").work(order);
    await db.advance(100_000);
    expect(open.size).toBe(0);
    await db.queue("q").send("7", "paid", SECRET);
    await db.advance(10_000);

    expect(paths().filter((path) => path !== "send q > process q")).toEqual([
      "send q",
      "send q > receive q",
      "send q > step reserve",
      "send q > step reserve > mine",
      "send q > step reserve > mine > get",
      "send q > step ship",
      "send q > step ship",
      "send q > undo reserve",
      "signal q",
    ]);
    expect(open.size).toBe(0);
    expect(linksOf(named("receive q")[0])).toEqual([named("signal q")[0]?.spanContext().spanId]);
    expect(named("step ship").map(({ attributes }) => attributes)).toMatchObject([
      { "quorate.attempt": 1, "quorate.status": "retried", "error.type": "TypeError" },
      { "quorate.attempt": 2, "quorate.status": "failed", "error.type": "TypeError" },
    ]);
  });

  test("a child is in the trace of its parent, and a replay does not start it again", async () => {
    const { db, paths, open } = await start();
    const child = workflow(async (_, flow) => {
      await flow.sleep("pause", 60_000);
      await flow.step("ask", () => 1);
    });
    void db.queue("surveys").work(child);
    void db.queue("q").work(workflow((_, flow) => flow.child("survey", "surveys", 1)));

    await db.queue("q").enqueue(1);
    await db.advance(1000);
    expect(open.size).toBe(0);
    await db.advance(100_000);

    expect(paths().filter((path) => !path.includes("process"))).toEqual([
      "send q",
      "send q > send surveys",
      "send q > send surveys > step ask",
    ]);
  });

  test("children that wait for room in their queue share one span per attempt", async () => {
    const { db, named, spans } = await start();
    await db.queue("surveys").configure({ maxWaiting: 2 });
    void db.queue("surveys").work(() => undefined, { concurrency: 1 });
    const all = Array.from({ length: 20 }, (_, at) => at);
    void db
      .queue("q")
      .work(workflow((_, flow) => Promise.all(all.map((at) => flow.child("s", "surveys", at)))));

    await db.queue("q").enqueue(1);
    await db.advance(10_000);

    expect(named("process surveys")).toHaveLength(20);
    expect(named("send surveys").length).toBeLessThan(40);
    expect(new Set(spans.map(traceIdOf)).size).toBe(1);
  });

  test("each round has a trace that links to the previous one, and an unread signal keeps its context", async () => {
    const { db, paths, named } = await start();
    await db.queue("q").enqueue(1, { id: "7" });
    await db.queue("q").send("7", "stop", 1);

    void db.queue("q").work(
      workflow(async (round, flow) => {
        await flow.step("charge", () => 1);
        return round === 3 ? flow.receive("stop") : flow.restart(Number(round) + 1);
      }),
    );
    await db.queue("q").result("7");

    const traces = named("step charge").map(traceIdOf);
    expect(new Set(traces).size).toBe(3);
    const links = named("restart q").map((span) => span.links[0]?.context.traceId);
    expect(links).toEqual(traces.slice(0, 2));
    expect(paths()).toContain("restart q > step charge");
    expect(linksOf(named("receive q")[0])).toEqual([named("signal q")[0]?.spanContext().spanId]);
  });

  test("a workflow without a context stays in the trace of its first attempt, also while it is undone", async () => {
    const { db, spans, named } = await start();
    void db.queue("q").work(
      workflow(async (_, flow) => {
        await flow.step("reserve", () => 1, { undo: () => 0 });
        flow.fail("no");
      }),
    );

    await db.connect().queue("q").enqueue(1);
    await db.advance(10_000);

    expect(named("undo reserve")).toHaveLength(1);
    expect(new Set(spans.map(traceIdOf)).size).toBe(1);
  });

  test("a workflow without a context has one trace with a root, although its first attempt is killed", async () => {
    const { db, paths, spans } = await start();
    const other = db.connect();
    instrument(other);
    let kill: ((crashed: Promise<unknown>) => void) | undefined;
    const killed = new Promise((resolve) => (kill = resolve));
    void other.queue("q").work(orderWith(() => new Promise(() => kill?.(other.crash()))));

    await db.connect().queue("q").enqueue(1);
    await killed;
    void db.queue("q").work(orderWith(() => 2));
    await db.advance(60_000);

    expect(paths().filter((path) => path.includes("step"))).toEqual([
      "start q > step charge",
      "start q > step ship",
    ]);
    expect(new Set(spans.map(traceIdOf)).size).toBe(1);
  });

  test("the span of a step says whether its writes have taken effect", async () => {
    const { db, named, open } = await start();
    await db.put("text", "");
    void db.queue("q").work(
      workflow(async (_, flow) => {
        await flow.step("write", (s) => s.tx.increment(s.attempt === 1 ? "text" : "n", 1));
        await flow.step("call", (s) => s.tx.use(shop).refuse("no"), { maxAttempts: 1 });
      }),
    );

    await db.queue("q").enqueue(1);
    await db.advance(10_000);

    const ends = [...named("step write"), ...named("step call")].map(({ attributes, status }) => [
      attributes["quorate.status"],
      status.code,
    ]);
    const { ERROR, UNSET } = otel.SpanStatusCode;
    expect(ends).toEqual([
      ["refused", ERROR],
      ["done", UNSET],
      ["refused", ERROR],
    ]);
    expect(open.size).toBe(0);
  });

  test("a workflow without a context stays in the trace of its first attempt after a wait", async () => {
    const { db, spans, named } = await start();
    void db.queue("q").work(
      workflow(async (_, flow) => {
        for (let round = 0; round < 3; round += 1) {
          await flow.step("poll", () => round);
          await flow.sleep("pause", 60_000);
        }
      }),
    );

    await db.connect().queue("q").enqueue(1);
    await db.advance(200_000);

    expect(named("step poll")).toHaveLength(3);
    expect(new Set(spans.map(traceIdOf)).size).toBe(1);
  });
});

describe("the end of a trace", () => {
  test.each(["tx.enqueue", "queue.enqueue", "retryAfter"])(
    "endless work with %s begins a linked trace after 100 rounds",
    async (way) => {
      const { db, named } = await start();
      let rounds = 0;
      void db.queue("q").work(async (job, tx) => {
        if ((rounds += 1) === 210) return;
        if (way === "retryAfter") job.retryAfter(1);
        else if (way === "tx.enqueue") tx.enqueue("q", 1);
        else await db.queue("q").enqueue(1, { delayMs: 1 });
      });

      await db.queue("q").enqueue(1);
      await db.advance(10_000);

      const attempts = named("process q");
      const firsts = attempts.filter((span, at) => traceIdOf(span) !== traceIdOf(attempts[at - 1]));
      expect(attempts).toHaveLength(210);
      expect(firsts.map((span) => attempts.indexOf(span))).toEqual([0, 100, 201]);
      expect(firsts[1]?.links[0]?.context.traceId).toBe(traceIdOf(firsts[0]));
    },
  );

  test("work in the background does not stay in the trace that has started it", async () => {
    const { db, paths } = await start();
    const other = db.connect();
    instrument(other);
    const mine = (name: string) => () => inSpan(name, () => undefined);
    const held = await inSpan("start", async () => {
      void other.queue("q").work(mine("job"));
      void other.cron("tick", { everyMs: 60_000 }, mine("cron"));
      void other.election("e").run(mine("leader"));
      await other.channel("c").publish(1);
      return Promise.all([other.register("printer", { address: "a:1" }), other.grantLease()]);
    });

    await db.connect().queue("q").enqueue(1);
    await db.killLeader();
    await db.advance(60_000);
    for (const each of held) await each.release();

    const own = paths().filter((path) => /start|(?:leader|job|cron)$/.test(path));
    expect(new Set(own.map((path) => path.replace(/process \S+/, "process")))).toEqual(
      new Set(["start", "leader", "process > job", "process > cron"]),
    );
  });

  test("a connection does not belong to the call that opens it", async () => {
    const { db, paths } = await start();
    const other = db.connect();
    const { link } = partsOf(other).calls.settings;
    const connect = link.connect.bind(link);
    link.connect = (...given) => inSpan("connect", () => connect(...given));
    instrument(other);

    await inSpan("request", () => other.status());

    expect(new Set(paths())).toEqual(new Set(["connect", "request"]));
  });
});

describe("a span", () => {
  test("spans have the attributes of the conventions, and no key, value, data or message", async () => {
    const { db, spans, named } = await start();
    void db.queue("q").work((job) => job.deadLetter(SECRET));

    await inSpan("request", async () => {
      await db.put(SECRET, SECRET);
      await db.get(SECRET);
      await db.range({ prefix: SECRET });
      await db.use(shop).order("7");
      await db.use(shop).find(SECRET);
      await expect(db.use(shop).refuse(SECRET)).rejects.toThrow(SECRET);
      await expect(db.queue("q").enqueue(2, { id: "7", key: SECRET })).rejects.toThrow(
        "other data",
      );
      await expect(db.put("", 1)).rejects.toThrow("key");
    });
    await db.advance(0);

    const shown = spans.map(({ name, attributes, status, events }) => [
      name,
      attributes,
      status,
      events,
    ]);
    expect(JSON.stringify(shown)).not.toContain(SECRET);
    const failed = spans.filter(({ status }) => status.code === otel.SpanStatusCode.ERROR);
    expect(
      Object.fromEntries(failed.map((span) => [span.name, span.attributes["error.type"]])),
    ).toEqual({
      "command shop.refuse": "RangeError",
      "process q": "dead",
      "send q": "taken",
      put: "RAFT_INVALID_COMMAND",
    });
    expect(named("query shop.find")).toMatchObject([{ kind: otel.SpanKind.CLIENT }]);
    expect(named("command shop.order")[0]?.attributes).toMatchObject({
      [conventions.ATTR_DB_SYSTEM_NAME]: "quorate",
      [conventions.ATTR_DB_OPERATION_NAME]: "command",
      [conventions.ATTR_DB_STORED_PROCEDURE_NAME]: "shop.order",
    });
    for (const [type, kind] of [
      [conventions.MESSAGING_OPERATION_TYPE_VALUE_SEND, otel.SpanKind.PRODUCER],
      [conventions.MESSAGING_OPERATION_TYPE_VALUE_PROCESS, otel.SpanKind.CONSUMER],
    ] as const)
      expect(named(`${type} q`)[0]).toMatchObject({
        kind,
        attributes: {
          [conventions.ATTR_MESSAGING_SYSTEM]: "quorate",
          [conventions.ATTR_MESSAGING_OPERATION_NAME]: type,
          [conventions.ATTR_MESSAGING_OPERATION_TYPE]: type,
          [conventions.ATTR_MESSAGING_DESTINATION_NAME]: "q",
          [conventions.ATTR_MESSAGING_MESSAGE_ID]: "7",
        },
      });
  });

  test.each(["onStart", "onEnd"])(
    "an error in %s of a span processor, which the SDK 2.12 passes on, fails no call and no job",
    async (hook) => {
      const quiet = { onStart: () => 0, onEnd: () => 0, forceFlush: idle, shutdown: idle };
      const { db } = await start({ spanProcessors: [{ ...quiet, [hook]: () => JSON.parse("") }] });
      expect(() => otel.trace.getTracer("test").startSpan("mine").end()).toThrow(SyntaxError);
      void db.queue("q").work(workflow((_, flow) => flow.step("one", () => 1)));

      await db.use(shop).order("7");

      expect(await db.queue("q").result("7")).toBe(1);
    },
  );

  test("a traced client works without an SDK, and after a second call of instrument", async () => {
    const db = await testCluster();
    onTestFinished(() => db.close());
    instrument(db);
    instrument(db);
    void db.queue("q").work(workflow((_, flow) => flow.step("one", () => 1)));

    const { id } = await db.queue("q").enqueue(1);

    expect(await db.queue("q").result(id)).toBe(1);
    expect(() => instrument({} as Client)).toThrow("connect or embed");
  });
});

function poster(client: Client, more: Record<string, string>) {
  const { fetch } = httpHandler(client);
  const headers = { "content-type": "application/json", ...more };
  return async (name: string, fields: object) => {
    const options = { method: "POST", headers, body: JSON.stringify(fields) };
    const response = await fetch(new Request(`http://localhost/v1/${name}`, options));
    expect(response.status).toBe(200);
    return (await response.json()) as Record<string, unknown>;
  };
}

describe("HTTP", () => {
  test.each([true, false])(
    "traceparent reaches jobs and signals (traced: %s)",
    async (isTraced) => {
      const { db, spans, named } = await start();
      const post = poster(isTraced ? db : db.connect(), { traceparent: TRACEPARENT });
      await db.topic("news").subscribe("q");
      void db.queue("q").work(() => undefined);
      void db.queue("flow").work(workflow((_, flow) => flow.receive("go")));

      await post("jobs/enqueue", { queue: "flow", id: "f", data: 1 });
      await post("jobs/send", { queue: "flow", id: "f", name: "go", data: 1 });
      await post("topics/publish", { topic: "news", data: 1 });
      await post("modules/call", { module: "shop", name: "order", arguments: ["7"] });
      await post("transaction", { then: [{ type: "enqueue", queue: "q", data: 1 }] });
      await db.advance(0);

      expect(named("process q")).toHaveLength(3);
      expect(new Set(spans.map(traceIdOf))).toEqual(new Set([TRACE_ID]));
      expect(named("receive flow")[0]?.links[0]?.context.traceId).toBe(TRACE_ID);
      expect(named("command shop.order")).toHaveLength(Number(isTraced));
      expect(spans.filter(({ status }) => status.code === otel.SpanStatusCode.ERROR)).toEqual([]);
    },
  );

  test.each([
    [{ traceparent: TRACEPARENT, tracestate: "a=1, b=2" }, [TRACEPARENT, "a=1, b=2"]],
    [{ traceparent: TRACEPARENT, tracestate: "a=é" }, [TRACEPARENT, undefined]],
    [{ traceparent: `${TRACEPARENT.replace("00", "01")}-more` }, [TRACEPARENT, undefined]],
    [{ traceparent: TRACEPARENT.replace("00", "ff") }, [undefined, undefined]],
    [{ traceparent: TRACEPARENT.toUpperCase() }, [undefined, undefined]],
    [{ traceparent: TRACEPARENT.replace(SPAN_ID, "0".repeat(16)) }, [undefined, undefined]],
    [{ traceparent: `${TRACEPARENT} 7` }, [undefined, undefined]],
    [{ tracestate: "a=1" }, [undefined, undefined]],
  ])("a worker gets the valid part of the headers %j, and passes it on", async (headers, valid) => {
    const { db } = await start();
    const post = poster(db.connect(), headers);
    const worker = { lease: (await post("leases/grant", {}))["lease"], request: 1 };
    await post("workers/start", { ...worker, queue: "q" });
    const contextAfter = async (after: number) => {
      const { jobs } = await post("workers/jobs", { ...worker, after });
      return (jobs as Record<string, unknown>[]).flatMap((job) => [
        job["traceparent"],
        job["tracestate"],
      ]);
    };

    await post("jobs/enqueue", { queue: "q", data: 1 });
    expect(await contextAfter(0)).toEqual(valid);
    const operations = [{ type: "enqueue", queue: "q", data: 2 }];
    await post("workers/finish", { ...worker, ends: [{ type: "done", claim: 1, operations }] });
    expect(await contextAfter(1)).toEqual(valid);
  });
});

test("only a span without a parent asks for a new trace, which Sentry does not begin by itself", async () => {
  const { db } = await start();
  const tracers = Object.getPrototypeOf(otel.trace.getTracer("test")) as otel.Tracer;
  const started = vi.spyOn(tracers, "startSpan");
  onTestFinished(() => started.mockRestore());
  await db.schedule("hourly", { everyMs: 3_600_000, queue: "q" });
  void db.queue("q").work(() => db.get("k"));

  await db.advance(3_600_000);

  const roots = started.mock.calls.map(([name, options]) => `${name} ${options?.root}`);
  expect(roots).toEqual(["process q true", "get false"]);
});
