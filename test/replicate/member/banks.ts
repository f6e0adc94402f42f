/** Real processes of `replicate`. Each can start with a mistake, as `bank-member.mjs` defines them. */

import { fork } from "node:child_process";
import { once } from "node:events";
import { expect, onTestFinished } from "vitest";
import type { NodeStatus } from "../../../src/raft/index.ts";
import { threeMembers } from "../../store/embed/members.ts";
import { LONG_TIMEOUT_MS, quorate } from "../../tools/cli/support.ts";

type Code = "right" | "refusing" | "bad upgrade";
type Answer = { number: number; value?: unknown; error?: { code: string; message: string } };

const SOON = { timeout: LONG_TIMEOUT_MS };

type Bank = Awaited<ReturnType<typeof startBank>>;

async function startBank(code: Code, options: object, env: NodeJS.ProcessEnv = {}) {
  const args = [code, JSON.stringify({ timeoutMs: LONG_TIMEOUT_MS, ...options })];
  const child = fork(new URL("bank-member.mjs", import.meta.url), args, {
    execArgv: [],
    env: { ...process.env, ...env },
    silent: true,
  });
  let [log, count] = ["", 0];
  child.stderr?.on("data", (text) => (log += String(text)));
  child.stderr?.pipe(process.stderr, { end: false });
  const exited = once(child, "close");
  const kill = async () => {
    child.kill("SIGKILL");
    await exited;
  };
  onTestFinished(kill);
  const open = new Map<number, (answer: Answer) => void>();
  child.on("message", (answer: Answer) => open.get(answer.number)?.(answer));
  const died = { number: 0, error: { code: "ENDED", message: "the process has ended" } };
  void exited.then(() => open.forEach((end) => end(died)));
  const answerTo = (number: number) =>
    new Promise<unknown>((resolve, reject) =>
      open.set(number, ({ value, error }) => {
        open.delete(number);
        if (error) reject(Object.assign(new Error(error.message), error));
        else resolve(value);
      }),
    );
  function ask(name: string, ...given: unknown[]): Promise<unknown> {
    const number = (count += 1);
    const answer = answerTo(number);
    child.send({ number, name, args: given }, (error) => error && open.get(number)?.(died));
    return answer;
  }
  await answerTo(0);
  const status = () => ask("status") as Promise<NodeStatus>;
  return {
    ask,
    kill,
    status,
    log: () => log,
    propose: (...call: unknown[]) => ask("propose", ...call),
    total: () => ask("total"),
    close: () => ask("close").then(kill),
    /** Waits until the status has this text, and returns the match. */
    async says(text: RegExp): Promise<RegExpExecArray> {
      let said = "";
      await expect.poll(async () => (said = (await status()).waitingFor ?? ""), SOON).toMatch(text);
      return text.exec(said) as RegExpExecArray;
    },
  };
}

/** Starts one member for each code. They are numbered from 1, and the first one leads. */
export async function banksOf(codes: readonly Code[], options: object = {}) {
  const { optionsOf, addressOf } = await threeMembers();
  const numbers = codes.map((_, at) => at + 1);
  const peers = numbers.map((n) => `n${n}=${addressOf(n)}`).join();
  const running: Bank[] = [];
  const at = (n: number) => running[n] as Bank;
  const start = async (n: number, code: Code, env?: NodeJS.ProcessEnv) =>
    (running[n] = await startBank(
      code,
      { ...optionsOf(n), peers, address: addressOf(n), ...options },
      env,
    ));
  const run = (...args: string[]) => quorate(...args, "--endpoints", numbers.map(addressOf).join());
  await Promise.all(codes.map((code, position) => start(position + 1, code)));
  await Promise.all(numbers.map((n) => at(n).ask("ready")));
  /** Only the leader takes the request, and a transfer can fail on a busy host. */
  async function lead(n: number): Promise<void> {
    const roleAfterRequest = async () => {
      await Promise.allSettled(numbers.map((each) => at(each).ask("handOver", `n${n}`)));
      return (await at(n).status()).role;
    };
    await expect.poll(roleAfterRequest, SOON).toBe("leader");
  }
  await lead(1);
  return {
    at,
    start,
    run,
    lead,
    numbers,
    addressOf,
    folderOf: (n: number) => optionsOf(n).data,
    killAll: () => Promise.all(numbers.map((n) => at(n).kill())),
    startAll: (code: Code, env?: NodeJS.ProcessEnv) =>
      Promise.all(numbers.map((n) => start(n, code, env))),
    totals: () => Promise.all(numbers.map((n) => at(n).total())),
  };
}

export async function repeat(count: number, call: () => Promise<unknown>): Promise<void> {
  for (let done = 0; done < count; done += 1) await call();
}
