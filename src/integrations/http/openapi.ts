/** The OpenAPI document, which is made from the table of routes. */

import { version } from "../../raft/util/environment.ts";
import { FAILURE, STATUSES } from "./failures.ts";
import { ROUTES, type Route } from "./routes.ts";
import type { Schema } from "./shapes.ts";

const REPEATS: Readonly<Record<Route["repeat"], string>> = {
  read: "It only reads, so it is safe to repeat.",
  safe: "It is safe to repeat.",
  unsafe: "Do not repeat it after a 504 or a lost answer, because it may have taken effect.",
};

/** Returns an OpenAPI 3.1 document with all calls, as an object for `JSON.stringify`. */
export function openApiDocument(): Record<string, unknown> {
  const schemas: Record<string, unknown> = {};
  const content = (schema: Schema, title: string, isAnswer: boolean): object => ({
    "application/json": { schema: published({ ...schema, title }, isAnswer, schemas) },
  });
  const failure = content(FAILURE.schema, "Failure", true);
  const failures = Object.fromEntries(
    Object.keys(STATUSES).map((status) => [status, { $ref: `#/components/responses/${status}` }]),
  );
  const calls = Object.entries(ROUTES).map(([name, { summary, repeat, request, answer }]) => {
    const id = name.replaceAll(/[/-](\w)/g, (_, letter: string) => letter.toUpperCase());
    const title = id.charAt(0).toUpperCase() + id.slice(1);
    const success = {
      description: "The result. A failed condition or a missing key is a result, too.",
      content: content(answer.schema, `${title}Answer`, true),
    };
    const post = {
      operationId: id,
      summary,
      description: REPEATS[repeat],
      "x-repeat": repeat,
      requestBody: { required: true, content: content(request.schema, `${title}Request`, false) },
      responses: { 200: success, ...failures },
    };
    return [`/v1/${name}`, { post }] as const;
  });
  const ready = {
    type: "object",
    properties: { status: { const: "ready" } },
    required: ["status"],
  };
  const readiness = {
    operationId: "ready",
    summary: "Says whether the server reaches a leader.",
    security: [],
    responses: {
      200: { description: "It does.", content: content(ready, "Ready", true) },
      403: { $ref: "#/components/responses/403" },
      503: { description: "It does not.", content: failure },
    },
  };
  const responses = Object.entries(STATUSES).map(
    ([status, description]) => [status, { description, content: failure }] as const,
  );
  return {
    openapi: "3.1.0",
    info: { title: "quorate", version: version(), description: "The store over HTTP and JSON." },
    servers: [{ url: "http://127.0.0.1:7180" }],
    // A server on loopback needs no token.
    security: [{ token: [] }, {}],
    paths: { ...Object.fromEntries(calls), "/readyz": { get: readiness } },
    components: {
      schemas,
      responses: Object.fromEntries(responses),
      securitySchemes: { token: { type: "http", scheme: "bearer" } },
    },
  };
}

/**
 * Moves each schema with a title to `named`, so that generators create one type for it. Answers allow further fields, so that a generated
 * client still works with a later version.
 */
function published(part: unknown, isAnswer: boolean, named: Record<string, unknown>): unknown {
  if (typeof part !== "object" || part === null) return part;
  if (Array.isArray(part)) return part.map((item) => published(item, isAnswer, named));
  const fields = Object.entries(part)
    .filter(([name, value]) => !(isAnswer && name === "additionalProperties" && value === false))
    .map(([name, value]) => [name, published(value, isAnswer, named)] as const);
  const schema = Object.fromEntries(fields);
  const { title } = schema;
  if (typeof title !== "string") return schema;
  named[title] = schema;
  return { $ref: `#/components/schemas/${title}` };
}
