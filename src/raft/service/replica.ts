/** Starts the member of `replicate`. Commands go through a client with a session, and reads go straight to the member. */

import { callRules, readRules } from "../client/calls.ts";
import { RaftClient } from "../client/client.ts";
import { DEFAULT_ATTEMPT_TIMEOUT_MS, DEFAULT_TIMEOUT_MS } from "../client/options.ts";
import type { CallOptions, ReadOptions } from "../client/options.ts";
import { isRaftError, RaftError, rejection, storageFailure } from "../errors.ts";
import { systemClock } from "../interfaces/clock.ts";
import { UNNAMED } from "../interfaces/state-machine.ts";
import type { ClientLink, Transport } from "../interfaces/transport.ts";
import { definitionRules, isInitial, machineOf, resultFrom } from "../json/definition.ts";
import { jsonCommand } from "../json/json-state.ts";
import { RaftNode } from "../node/node.ts";
import type { NodeOptions } from "../node/node.ts";
import { withClients } from "../server/with-clients.ts";
import type { MachineWithClients } from "../server/with-clients.ts";
import { fileStorage } from "../storage/file-storage.ts";
import { MemoryConnection } from "../transport/memory.ts";
import { TcpTransport } from "../transport/tcp.ts";
import { anything, checkOptions, throwIfInvalid } from "../util/check-options.ts";
import { createFolder, lockFolder } from "../util/folders.ts";
import { lineLogger, throttled } from "../util/logging.ts";
import { Scope } from "../util/scope.ts";
import { handlerOf } from "./exchange.ts";
import { liveness, readiness, respond } from "./http-responses.ts";
import { addressFor, nameFor, withOwnAddress } from "./identity.ts";
import { keepNote, logEvents, removeNote } from "./notes.ts";
import { limitOfClose, serviceRules, serviceSettingsOf } from "./options.ts";
import type { ReplicateOptions, ServiceSettings } from "./options.ts";
import { prepareFolder } from "./prepare-folder.ts";

type Options = ReplicateOptions & Partial<Pick<NodeOptions, "stateMachine" | "whileLeading">>;

/** Time in milliseconds between two attempts of a read while there is no leader. */
const RETRY_MS = 20;

/** @internal */
export async function startReplica(options: Options) {
  const settings = settingsOf(options);
  const { discover, electionTimeoutMs = 0 } = settings.member;
  let id = settings.member.id ?? "";
  const {
    logger = lineLogger(
      () => id,
      (line) => void process.stderr.write(line),
    ),
  } = options;
  const isDefinition = options.stateMachine === undefined;
  let node: RaftNode | undefined;
  const definition = { ...options, logger: throttled(logger, systemClock) };
  const { stateMachine, whileLeading } = isDefinition
    ? machineOf(definition as Parameters<typeof machineOf>[0], () => node?.isLeader === true)
    : (options as NodeOptions);
  const served = withClients(stateMachine);
  const { name = UNNAMED } = stateMachine;
  const { transport = new TcpTransport(settings.tcp), timeoutMs, consistency } = options;
  const { storage = fileStorage(settings.data, settings.storage) } = options;
  const data = options.storage === undefined ? settings.data : undefined;
  const unlock = data === undefined ? undefined : await lock(data);
  let endNote: (() => Promise<void>) | undefined;
  const stop = async (): Promise<void> => {
    await node?.stop();
    await endNote?.();
    await unlock?.();
  };
  try {
    const isIdle = (command: Uint8Array): boolean => isDefinition && isInitial(command);
    if (data !== undefined) await prepareFolder(settings, { name, isIdle }, logger);
    id ||= await nameFor(settings.data);
    const own = await withOwnAddress(settings, data);
    const { address = await addressFor(discover ?? []) } = own;
    const parts = { ...served, whileLeading, storage, transport, logger };
    node = await RaftNode.start({ ...own, id, address, ...parts });
    logEvents(node, logger);
    logger.info(`listens on ${options.listen ?? address}, data in ${data ?? "its own storage"}`);
    if (data !== undefined) endNote = keepNote(node, settings, logger);
    const client = RaftClient.connect({
      endpoints: [address],
      stateMachine: name,
      link: linkOf(node, transport, served),
      leaderAfter: node.leaderAfter.bind(node),
      attemptTimeoutMs: Math.max(DEFAULT_ATTEMPT_TIMEOUT_MS, 2 * electionTimeoutMs),
      timeoutMs,
      consistency,
    });
    return replicaOf(node, client, options, stop);
  } catch (error) {
    await stop();
    throw error;
  }
}

function settingsOf(options: Options): ServiceSettings {
  const rules = { ...serviceRules, storage: anything, transport: anything };
  if ((options as Options | undefined)?.stateMachine === undefined)
    checkOptions(options, { ...definitionRules, ...rules }, ["initial", "apply"]);
  else checkOptions(options, { stateMachine: anything, whileLeading: anything, ...rules });
  const settings = serviceSettingsOf(options);
  const excluded = (part: "storage" | "transport", others: object): string[] =>
    Object.entries(others).flatMap(([name, value]) =>
      options[part] && value !== undefined ? `${part} excludes ${name}` : [],
    );
  throwIfInvalid([
    ...excluded("storage", { data: options.data, ...settings.storage }),
    ...excluded("transport", settings.tcp),
    ...(options.storage && !settings.member.id ? ["storage with discover needs id"] : []),
  ]);
  return settings;
}

/** Locks the data folder. Returns the function that releases it. */
async function lock(data: string): Promise<() => Promise<void>> {
  const unlock = await createFolder(data)
    .then(() => lockFolder(data))
    .catch((cause: unknown) => {
      throw storageFailure(cause, `cannot run the member of ${data}`);
    });
  if (unlock !== undefined) return () => removeNote(data).then(unlock, unlock);
  const text = `another member uses ${data}: give each one its own folder, with data or QUORATE_DATA`;
  throw new RaftError("RAFT_DATA_IN_USE", text);
}

/** Connects to this member in memory, and to the others through its transport. So the client needs no network or credentials of its own. */
function linkOf(node: RaftNode, transport: Transport, served: MachineWithClients): ClientLink {
  return {
    async connect(address, handler, signal) {
      const own = new MemoryConnection(node.id, node.id, systemClock);
      const { leaderHint, members, address: here } = node.status();
      const peer = [leaderHint, ...members].find((each) => each?.address === address);
      if (address !== here) return transport.relay(own, peer?.id ?? address, handler, signal);
      own.serve(handler);
      own.other.serve(served.onClient(node, own.other));
      return own;
    },
    close: () => Promise.resolve(),
  };
}

function replicaOf(node: RaftNode, client: RaftClient, given: Options, stop: () => Promise<void>) {
  let health = liveness();
  let stopped: Promise<void> | undefined;
  node.once("stopped", (failure) => {
    // Only a restart of the process starts the member again.
    health = liveness(failure?.code);
    void client.close();
  });
  const paths = { "/healthz": () => health, "/readyz": readiness(() => node) };
  const close = async (options?: Pick<CallOptions, "timeoutMs">): Promise<void> => {
    const limit = limitOfClose(options);
    await client.close();
    await Promise.race([stopped ?? node.leave(), limit.ended()]);
    limit.dispose();
    await (stopped ??= stop());
  };
  return {
    node,
    handler: handlerOf((exchange) => respond(paths, exchange)),
    async propose(command: Uint8Array, options?: CallOptions): Promise<unknown> {
      const { failure: cause } = node;
      if (cause !== undefined)
        throw rejection("RAFT_STOPPED", `the member has stopped: ${cause.message}`, { cause });
      if (given.stateMachine !== undefined) return (await client.propose(command, options)).result;
      return resultFrom((await client.propose(jsonCommand(command), options)).result);
    },
    async read(query: unknown, options: ReadOptions = {}): Promise<unknown> {
      checkOptions(options, readRules);
      const { timeoutMs = given.timeoutMs ?? DEFAULT_TIMEOUT_MS } = options;
      const { consistency = given.consistency } = options;
      const read = (signal: AbortSignal) => node.read(query, { signal, consistency });
      return (await retried(node, { signal: options.signal, timeoutMs }, read)).answer;
    },
    async ready(options: CallOptions = {}): Promise<void> {
      checkOptions(options, callRules);
      await retried(node, options, (signal) => node.ready({ signal }));
    },
    close,
    [Symbol.asyncDispose]: close,
  };
}

/** Repeats a call of the member while it has no leader or no cluster. */
async function retried<Value>(
  node: RaftNode,
  { signal, timeoutMs }: CallOptions,
  call: (signal: AbortSignal) => Promise<Value>,
): Promise<Value> {
  const scope = new Scope(systemClock, signal);
  if (timeoutMs !== undefined) scope.endAfter(timeoutMs);
  const attempt = async (): Promise<Value> => {
    for (; ; await scope.sleep(RETRY_MS)) {
      try {
        return await call(scope.signal);
      } catch (error) {
        if (isRaftError(error, "RAFT_NOT_LEADER") || isRaftError(error, "RAFT_NOT_ADMITTED"))
          continue;
        if (!scope.hasEnded || signal?.aborted === true) throw error;
        const { waitingFor = "it may not have caught up with a leader" } = node.status();
        throw rejection("RAFT_TIMEOUT", `${node.id} has waited for ${timeoutMs} ms: ${waitingFor}`);
      }
    }
  };
  return attempt().finally(() => scope.dispose());
}
