/** Checks data with the schema of an application. `apply` never does this. */

import { rejection, type DataIssue, type RaftError } from "../errors.ts";
import { isObject } from "./objects.ts";
import { must, throwIfInvalid } from "./check-options.ts";
import { isPromise } from "./promises.ts";

/** A schema of zod, valibot, ArkType or any other library that follows https://standardschema.dev, version 1. It must be synchronous. */
export interface StandardSchema<Input = unknown, Output = Input> {
  readonly "~standard": {
    readonly version: 1;
    readonly validate: (value: unknown) => Verdict | Promise<Verdict>;
    readonly types?: { readonly input: Input; readonly output: Output } | undefined;
  };
}

interface Verdict {
  readonly value?: unknown;
  readonly issues?: readonly Issue[] | null | undefined;
}

interface Issue {
  readonly message: string;
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
}

/** The type that a schema accepts. */
export type InputOf<Schema extends StandardSchema> = NonNullable<
  Schema["~standard"]["types"]
>["input"];

/** The type that a schema returns, after its defaults and transforms. */
export type OutputOf<Schema extends StandardSchema> = NonNullable<
  Schema["~standard"]["types"]
>["output"];

/** Returns the output of a schema. Throws `RAFT_INVALID_COMMAND` with `issues`. The error message refers to the data as `name`. */
export type Parse = (name: string, data: unknown) => unknown;

/** Maximum number of issues in an error, maximum number of issues in its message, and maximum length of each text in an issue. */
const MAX_ISSUES = 20;
const MAX_NAMED_ISSUES = 5;
const MAX_TEXT_LENGTH = 200;

// The schemas of ArkType are functions.
export const schemaRule = must(
  "a Standard Schema, such as one of zod, valibot or ArkType",
  (value) =>
    typeof (value as Partial<StandardSchema> | null)?.["~standard"]?.validate === "function",
);

/** Returns a function that checks data with the schema. Throws `RAFT_INVALID_OPTION`. */
export function parserFor(schema: unknown): Parse {
  throwIfInvalid(schemaRule("the schema", schema));
  const standard = (schema as StandardSchema)["~standard"];
  return (name, data) => {
    const verdict = standard.validate(data);
    if (isPromise(verdict)) {
      verdict.then(undefined, () => undefined);
      // zod also returns a promise if a function of the schema throws.
      const text = `${name} cannot be checked, because its schema is asynchronous or has thrown an error`;
      throw rejection("RAFT_INVALID_COMMAND", `${text}: a schema must return its issues at once`);
    }
    if (!isVerdict(verdict)) {
      const form = "validate must return { value } or { issues: [{ message }] }";
      throw rejection("RAFT_INVALID_COMMAND", `${name} cannot be checked by its schema: ${form}`);
    }
    // The standard counts any falsy value as a success.
    if (!verdict.issues) return verdict.value;
    if (verdict.issues.length === 0) {
      const text = `${name} does not fit its schema, which has answered with an empty list of issues`;
      throw invalidData(`${text}: for valid data, it must leave out issues`, []);
    }
    const issues = Array.from(verdict.issues.slice(0, MAX_ISSUES), issueFrom);
    const texts = issues
      .slice(0, MAX_NAMED_ISSUES)
      .map(({ path, message }) => (path.length === 0 ? message : `${path.join(".")}: ${message}`));
    const rest = verdict.issues.length - texts.length;
    const text = `${name} does not fit its schema: ${texts.join("; ")}`;
    throw invalidData(rest > 0 ? `${text}; and ${rest} more` : text, issues);
  };
}

/** Creates the error for data that a schema or an index refuses. */
export function invalidData(message: string, issues: readonly DataIssue[]): RaftError {
  return Object.assign(rejection("RAFT_INVALID_COMMAND", message), { issues });
}

function isVerdict(verdict: unknown): boolean {
  if (!isObject(verdict)) return false;
  const { issues } = verdict;
  if (!issues) return "value" in verdict;
  return Array.isArray(issues) && issues.every(hasMessage);
}

function hasMessage(issue: unknown): boolean {
  return isObject(issue) && typeof issue["message"] === "string";
}

/** Keeps only what the standard describes. The other fields of an issue can contain the whole input. */
function issueFrom({ message, path }: Issue): DataIssue {
  const keys = Array.from(path ?? [], (step) => (isObject(step) ? step.key : step));
  return {
    message: shortened(message),
    path: keys.map((key) => (typeof key === "number" ? key : shortened(String(key)))),
  };
}

function shortened(text: string): string {
  return text.slice(0, MAX_TEXT_LENGTH).toWellFormed();
}
