/** One instance of the service: a member, and `POST /run/NAME` and `POST /query/NAME` with the arguments as JSON. */

import { createServer } from "node:http";
import { json } from "node:stream/consumers";
import { RaftError } from "quorate/raft";
import { bank } from "./bank.ts";
import { connect, SqlError } from "./client.ts";
import type { Args } from "./state-machine.ts";
import { startMember } from "./member.ts";

const MAX_BODY_BYTES = 1024 * 1024;
const port = Number(process.env.PORT ?? 3000);
const db = connect((await startMember(bank)).endpoints);

createServer(async (request, response) => {
  const send = (status: number, body: unknown) =>
    response.writeHead(status, { "content-type": "application/json" }).end(`${JSON.stringify(body)}\n`);
  const [, kind, name] = request.url?.split("/") ?? [];
  if (request.method !== "POST" || (kind !== "run" && kind !== "query"))
    return send(404, { message: "use POST /run/NAME or POST /query/NAME" });
  if (!(Number(request.headers["content-length"]) <= MAX_BODY_BYTES)) return send(400, { message: "send a JSON object of at most 1 MiB" });
  try {
    send(200, await db[kind](name, (await json(request)) as Args));
  } catch (error) {
    if (error instanceof SqlError) return send(409, { code: error.code, message: error.message });
    if (!(error instanceof RaftError)) return send(400, { message: String(error) });
    // If the outcome is "unknown", the transaction can still take effect.
    send(error.code === "RAFT_INVALID_COMMAND" ? 400 : 503, { code: error.code, outcome: error.outcome, message: error.message });
  }
}).listen(port, "127.0.0.1", () => console.log(`process ${process.pid} listens at http://127.0.0.1:${port}`));
