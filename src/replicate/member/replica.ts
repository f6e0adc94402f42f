/** Starts and stops the member of `replicate`. */

import { Calls } from "../../raft/client/calls.ts";
import type { CallOptions } from "../../raft/client/options.ts";
import { RaftError, storageFailure } from "../../raft/errors.ts";
import { systemClock } from "../../raft/interfaces/clock.ts";
import { UNNAMED } from "../../raft/interfaces/state-machine.ts";
import type { ClientLink, Transport } from "../../raft/interfaces/transport.ts";
import { MARK } from "../definition/commands.ts";
import { definitionRules, REQUIRED, type AnyDefinition } from "../definition/definition.ts";
import { stateMachineOf } from "../definition/json-state.ts";
import { RaftNode, type NodeOptions } from "../../raft/node/node.ts";
import { withClients, type StateMachineWithClients } from "../../raft/server/with-clients.ts";
import { keepMemberInfo, logStart, SharedFolder } from "./member-info.ts";
import { fileStorage } from "../../raft/storage/file-storage.ts";
import { MemoryConnection } from "../../raft/transport/memory.ts";
import { TcpTransport } from "../../raft/transport/tcp.ts";
import { anything, throwIfInvalid } from "../../raft/util/check-options.ts";
import { serviceLogger } from "../../raft/util/logging.ts";
import { pause } from "../../raft/util/scope.ts";
import { DefinitionCalls, MemberCalls, stoppedBy } from "./calls.ts";
import { CLOSING, healthHandler, liveness, readiness } from "../../raft/util/http-responses.ts";
import { refusalToLeave, withIdentity, withOwnAddress } from "./identity.ts";
import { limitOfClose, serviceSettingsOf } from "./options.ts";
import type { ReplicateOptions, ServiceSettings } from "./options.ts";
import { StorageWatch } from "./storage-watch.ts";
import { checkEarlierLog } from "./earlier-log.ts";
import { guardVersion } from "./version-file.ts";
import { prepareFolder } from "./prepare-folder.ts";

/** With the core's 128 KiB per turn, large commands would arrive faster than they are applied, and would have to be read from the disk again. */
const TUNING = { maxApplyBytes: 2 ** 20 };

type Options = ReplicateOptions & Partial<Pick<NodeOptions, "stateMachine" | "whileLeading">>;

/** After its `timeoutMs`, `close` checks every `LOOK_MS` for a storage call that has run for `STUCK_MS`, and then stops waiting. */
const [STUCK_MS, LOOK_MS] = [500, 20];

/** Tells a supervisor that a restart cannot help, as with `quorate node`. */
const REMOVED_EXIT_CODE = 4;

/** @internal */
export async function startReplica(options: Options) {
  const settings = settingsOf(options);
  let id = settings.member.id ?? "";
  const logger = serviceLogger(options.logger, () => id);
  const defined = options.stateMachine ? undefined : stateMachineOf(options as AnyDefinition);
  const { stateMachine, whileLeading } = (
    defined ? { stateMachine: defined } : options
  ) as NodeOptions;
  const served = withClients(stateMachine);
  const { name = UNNAMED } = stateMachine;
  const { transport = new TcpTransport(settings.tcp), timeoutMs, consistency } = options;
  const { storage = fileStorage(settings.data, settings.storage) } = options;
  const watch = new StorageWatch(storage, logger);
  const data = options.storage === undefined ? settings.data : undefined;
  const folder = new SharedFolder(settings);
  await using starting = new AsyncDisposableStack();
  if (data !== undefined) starting.defer(await lock(folder));
  let endInfo: (() => Promise<void>) | undefined;
  // Remove the info file only if this start has written it. After a refused start, the file of a killed process stays.
  starting.defer(() => endInfo?.().then(() => folder.removeMemberInfo().catch(() => undefined)));
  if (defined && data !== undefined && !guardVersion(data, defined))
    await checkEarlierLog(data, options as AnyDefinition);
  const isIdle = ([first]: Uint8Array): boolean =>
    defined !== undefined && first === MARK.start.charCodeAt(0);
  const prepared = await (data === undefined
    ? withOwnAddress(settings, data)
    : prepareFolder(settings, { name, isIdle }, logger));
  const own = await withIdentity(prepared, settings.data, (named) => (id = named));
  const ifEmpty = data === undefined ? await refusalToLeave(settings, name) : undefined;
  const parts = { ...served, whileLeading, storage: watch.storage, transport, logger, ifEmpty };
  const node = starting.use(await RaftNode.start({ tuning: TUNING, ...own, ...parts }));
  logStart(node, logger, options.listen ?? own.address, data ?? "its own storage");
  if (data !== undefined) endInfo = keepMemberInfo(node, settings, logger);
  const client = new Calls({
    endpoints: [own.address as string],
    stateMachine: name,
    link: linkOf(node, transport, served),
    leaderAfter: node.leaderAfter.bind(node),
    attemptTimeoutMs: settings.attemptTimeoutMs,
    timeoutMs,
    consistency,
    maxPending: options.maxPending,
  });
  const member = new MemberCalls(node, client);
  const { propose, read, ready } = member;
  const calls = defined ? new DefinitionCalls(member, defined.machine) : { propose, read, ready };
  return Object.assign(replicaOf(node, client, watch, starting.move()), calls);
}

function settingsOf(options: Options): ServiceSettings {
  const rules = { storage: anything, transport: anything, maxPending: anything };
  const settings =
    (options as Options | undefined)?.stateMachine === undefined
      ? serviceSettingsOf(options, { ...definitionRules, ...rules }, REQUIRED)
      : serviceSettingsOf(options, { stateMachine: anything, whileLeading: anything, ...rules });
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
async function lock(folder: SharedFolder): Promise<() => void> {
  const unlock = await folder
    .lock(() => false)
    .catch((cause: unknown) => {
      throw storageFailure(cause, `cannot run the member of ${folder.path}`);
    });
  if (unlock !== undefined) return unlock;
  const text = `another member uses ${folder.path}: give each one its own folder, with data or QUORATE_DATA`;
  throw new RaftError("RAFT_DATA_IN_USE", text);
}

/** Connects to this member in memory, and to the others through its transport. So the client needs no network or credentials of its own. */
function linkOf(node: RaftNode, transport: Transport, served: StateMachineWithClients): ClientLink {
  // The client has already waited one turn of the event loop to collect calls. So its frames are delivered without another turn.
  const defer = (arrive: () => void): void => systemClock.soon(() => node.turnAtOnce(arrive));
  return {
    async connect(address, handler, signal) {
      const own = new MemoryConnection(node.id, node.id, { defer });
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

function replicaOf(
  node: RaftNode,
  client: Calls,
  watch: StorageWatch,
  started: AsyncDisposableStack,
) {
  let stopped: Promise<void> | undefined;
  let isClosing = false;
  const isUnheard = (): boolean => !isClosing && node.listenerCount("error") === 1;
  node.onFailure = (failure) => {
    // A removal is no crash, and the node has logged it. Exit at once, because a call that fails next could print a stack trace.
    if (failure.code === "RAFT_REMOVED" && isUnheard()) process.exit(REMOVED_EXIT_CODE);
    void client.close(stoppedBy(failure));
  };
  node.once("stopped", () => void client.close());
  // A failure normally ends the process, so that it is restarted. Not so if files were deleted: the process holds their last copy open.
  const fatal = () => (node.hasLostFiles ? undefined : node.failure);
  node.on("error", (error) => {
    if (fatal() && isUnheard()) throw error;
  });
  const ready = readiness(() => node);
  const paths = {
    "/healthz": () => liveness(fatal()?.code),
    "/readyz": () => (isClosing ? CLOSING : ready()),
  };
  const close = async (options?: Pick<CallOptions, "timeoutMs">): Promise<void> => {
    const limit = limitOfClose(options);
    isClosing = true;
    const closed = (async () => {
      await client.close();
      await Promise.race([stopped ?? node.leave(), limit.ended()]);
      await node.stop({ signal: limit.signal });
      await (stopped ??= started.disposeAsync());
      return true;
    })().finally(() => limit.dispose());
    await Promise.race([closed, limit.ended()]);
    while (!(await Promise.race([closed, pause(systemClock, LOOK_MS)]))) {
      const call = watch.callOlderThan(STUCK_MS);
      if (call) return node.logger.warn(`close gives up, and keeps the lock until ${call} ends`);
    }
  };
  return {
    node,
    on: (event: "error", listener: (error: RaftError) => void) => void node.on(event, listener),
    handler: healthHandler(systemClock, paths),
    close,
    [Symbol.asyncDispose]: close,
  };
}
