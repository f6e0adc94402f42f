/** An error about an option never quotes a credential, wherever a wrong call has put it. */

import { inspect } from "node:util";
import { expect, test } from "vitest";
import { connect, embed } from "../../../src/index.ts";
import { RaftClient, TcpClientLink } from "../../../src/raft/client/index.ts";
import * as raft from "../../../src/raft/index.ts";
import { describeFailure } from "../../../src/tools/cli/failures.ts";
import { run } from "../../../src/tools/cli/run.ts";
import { certificate } from "../transport/fixtures.ts";

const secret = "9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08";
const CREDENTIALS = {
  "a secret": secret,
  "a secret in base64": "/4bQgYhMfWWaL+qgxVrQFaO/TxsrC4Is0V1sFbDwCgg=",
  "a secret of words": `correct-horse's-"battery"-staple.example`,
  "a token": raft.createToken(secret, "shop"),
  "a private key": String(certificate("n1").key),
};

const SHAPES: readonly ((text: string) => unknown)[] = [
  (text) => text,
  (text) => [text, text],
  (text) => `${text},${text}`,
  (text) => Buffer.from(text),
  (text) => new TextEncoder().encode(text),
  (text) => ({ secret: text, dial() {}, listen() {} }),
  (text) => ({ key: Buffer.from(text), tls: { key: text } }),
  (text) => [{ secret: text }],
  (text) => new Map([["secret", text]]),
];

const CALLS: Readonly<Record<string, (options: never) => unknown>> = {
  replicate: raft.replicate,
  embed,
  connect,
  "RaftNode.start": (options) => raft.RaftNode.start(options),
  "RaftClient.connect": (options) => RaftClient.connect(options),
  TcpTransport: (options) => new raft.TcpTransport(options),
  TcpClientLink: (options) => new TcpClientLink(options),
  streamTransport: raft.streamTransport,
};

async function failureOf(call: () => unknown): Promise<string> {
  try {
    await call();
    return "";
  } catch (error) {
    return inspect(error, { depth: 5 }) + describeFailure(error);
  }
}

/** Returns the piece of a credential that a text has, also in the forms in which bytes are printed. */
function pieceIn(text: string, credential: string): string | undefined {
  const middle = Buffer.from(credential.replace(/^-.*\n/, "").slice(20, 30));
  const start = Buffer.from(credential).subarray(30, 36);
  const forms = [middle.toString(), inspect(start).slice(8, -1), start.join(",")];
  const plain = text.replaceAll("\\", "");
  return forms.find((form) => plain.includes(form) || plain.replaceAll(/\s/g, "").includes(form));
}

test.each(Object.entries(CALLS))("%s quotes no credential in any option", async (_, call) => {
  // The unknown option keeps each call from starting anything.
  const [, list = ""] =
    /unknown is not an option: there are ([\w, ]+)/.exec(
      await failureOf(() => call({ unknown: 1 } as never)),
    ) ?? [];
  const names = list.split(", ");
  expect(names.length).toBeGreaterThan(2);

  for (const credential of Object.values(CREDENTIALS))
    for (const value of SHAPES.map((shape) => shape(credential)))
      for (const options of names.map((name) => ({ [name]: value, unknown: 1 }))) {
        const text = await failureOf(() => call(options as never));
        expect(pieceIn(text, credential) && text).toBeUndefined();
      }
});

const counter = { name: "counter", initial: {}, commands: {} };

test.each<[string, (text: string) => unknown]>([
  ["peers", (text) => raft.replicate({ ...counter, peers: text })],
  ["an address in peers", (text) => raft.replicate({ ...counter, peers: { n1: text } })],
  ["id", (text) => raft.replicate({ ...counter, id: text, peers: "n1=127.0.0.1:1" })],
  ["the options", (text) => raft.replicate([text] as never)],
  ["a command", (text) => run([text.trim().replace(/^-+/, "")])],
  ["--endpoints", (text) => run(["status", `--endpoints=${text}`])],
  ["--timeout", (text) => run(["status", `--timeout=${text}`])],
  ["--peers", (text) => run(["node", "--id=n1", "--data=none", `--peers=${text}`])],
])("a credential as %s is not quoted", async (_, call) => {
  for (const credential of Object.values(CREDENTIALS)) {
    const text = await failureOf(() => call(credential));
    expect(text).not.toBe("");
    expect(pieceIn(text, credential) && text).toBeUndefined();
  }
});

test("an error about an option still quotes a long address and a long path", async () => {
  const [address, path] = [
    "shop-0.shop.default.svc.cluster.local:99999",
    "/var/lib/services/shop/quorate-data/n1",
  ];

  const text = await failureOf(() => embed({ address, insecure: path as never }));

  expect(text).toContain(address);
  expect(text).toContain(path);
});

test("an error about an option still quotes a long host name that lacks its port", async () => {
  const peers = "n1=shop-0.shop.default.svc.cluster.local";

  expect(await failureOf(() => raft.replicate({ ...counter, id: "n1", peers }))).toContain(peers);
});

test("a quote without an end reaches to the end of its line, so that it is read only once", () => {
  const { message } = new raft.RaftError("RAFT_INVALID_OPTION", `got "\\\\ ${secret}\nand 'more'`);

  expect(message).toBe(`got "\\\\ <a long text>\nand 'more'`);
});
