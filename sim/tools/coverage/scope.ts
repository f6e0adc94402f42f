/** Says which files of `src` the simulator can run, and which of their functions no seed calls. The guide has the same list of files. */

/** The other files, by the start of their paths below `src`, with the reason. Tests with real sockets, files and processes run them. */
export const NOT_SIMULATED: Readonly<Record<string, readonly string[]>> = {
  "sockets, TLS and their handshake": [
    "raft/transport/authentication.ts",
    "raft/transport/dial.ts",
    "raft/transport/frame",
    "raft/transport/handshake.ts",
    "raft/transport/host-names.ts",
    "raft/transport/tcp",
    "raft/transport/tls.ts",
    "raft/transport/tokens.ts",
    "raft/util/ports.ts",
  ],
  "real files and LevelDB": [
    "raft/storage/backup-file.ts",
    "raft/storage/file-storage.ts",
    "raft/storage/level-storage.ts",
    "raft/storage/log/disk-meter.ts",
    "raft/storage/log/file-folder.ts",
    "raft/storage/log/file-thread.ts",
    "raft/storage/log/inspection.ts",
    "tables/leveldb/",
    "raft/util/folders.ts",
  ],
  "threads, processes, their data folders and the real clock": [
    "index.ts",
    "store/embed/",
    "raft/extensions.ts",
    "replicate/member/data-folder.ts",
    "replicate/member/identity.ts",
    "replicate/member/member-info.ts",
    "replicate/member/options.ts",
    "replicate/member/prepare-folder.ts",
    "replicate/member/replica",
    "replicate/member/storage-watch.ts",
    "replicate/member/version-file.ts",
    "raft/util/environment.ts",
    "raft/util/platform.ts",
    "raft/util/file-kinds.ts",
    "raft/util/process-memory.ts",
    "raft/util/typed-text.ts",
  ],
  "HTTP, metrics, and the clients of other software": [
    "integrations/index.ts",
    "integrations/adapters/index.ts",
    "integrations/adapters/keyv.ts",
    "integrations/adapters/socket-io.ts",
    "raft/util/exchange.ts",
    "raft/util/http-responses.ts",
    "raft/util/metrics.ts",
    "raft/util/permits.ts",
    "store/client/traces.ts",
    "integrations/http/",
    "store/metrics/",
    "integrations/traces/",
    "integrations/two-phase/postgres",
    "store/util/shared-work.ts",
    "store/util/web.ts",
  ],
  "the data of earlier builds, such as the commands that `replicate` has logged in 0.4.0": [
    "migrations/",
    "replicate/member/earlier-log.ts",
  ],
  "the command line and its page": ["tools/", "store/state/snapshot-records.ts"],
  "helpers for the tests of users": [
    "raft/conformance/",
    "raft/storage/memory.ts",
    "raft/transport/memory.ts",
    "store/testing/",
  ],
};

/** Returns whether the simulator can run a file, given by its path below `src`. */
export function canBeSimulated(path: string): boolean {
  return !Object.values(NOT_SIMULATED)
    .flat()
    .some((start) => path.startsWith(start));
}

/** The functions that the seeds need not call, by reason. Each entry is `FILE: NAME, NAME;`. The name `*` is a file that no seed loads. */
const NOT_CALLED: Readonly<Record<string, string>> = {
  "only runs after a broken invariant": `
    core/assert: InvariantViolation, unreachable; store/watch/state/handlers: broadcast;
    replicate/draft/diff: cannotHappen; replicate/definition/machine: #onMisfit; raft/node/supervisor: compare;`,
  "only checks options, or reports a wrong option or installation": `
    core/options: format; replicate/definition/definition: commandsRule, previous; raft/errors: cannotLoad; raft/node/node: close;
    raft/node/options: nameIn; raft/storage/checks: alreadyOpened; store/jobs/protocol/cron-fields: problemWith;
    store/modules/protocol/indexes: tooManyValues; raft/server/sessions: awaited;`,
  "only gives types, or completes an interface": `
    raft/client/member-client: close; replicate/definition/definition: defineState; store/member/state-machine: apply;`,
  "only the model checker, `simulate`, tests or users of `quorate/core` call it": `
    core/log: storedStateOf; core/raft: clone; core/state: clone; replicate/definition/json-state: jsonState, version;
    replicate/draft/copier: copy; replicate/draft/views: set, delete, clear, refuse;
    raft/node/node: submit; raft/node/snapshots/taker: get size;`,
  "only HTTP, metrics, Keyv, session libraries or the command line call it": `
    raft/node/events: get #name, #publishTurn; tables/records: recordsInSnapshot; raft/util/logging: publicText; raft/util/scope: throw;
    integrations/adapters/order: runAlone, idle; integrations/adapters/sessions: toJSON;
    store/member/command-roles: encodeAsApplication; store/protocol/plain-data: valueFromJson, typedFrom, exactJson, bytesFor, bytesInBase64;`,
  "only `connect`, `embed`, `replicate` or the command line call it, in a real process": `
    raft/node/node: turnAtOnce; raft/util/logging: lineLogger, escaping, skipJsonWarning; raft/util/promises: retry;
    store/client/client: connect; store/jobs/client/unhandled-rejections: onUnhandled;
    store/protocol/commands: hasWrites, isData; store/modules/protocol/define-module: modulesIn;
    store/modules/protocol/module-calls: isData; store/jobs/protocol/schedules: isData;`,
  "only real transports call it": `
    raft/client/connection: onProgress; raft/node/node: onProgress; raft/transport/messages: isBulk;
    raft/util/address: parseAddress, expectedAddress, formatAddress, isLoopback, wrongCluster, connectAborted;
    raft/util/logging: LogOnce, warn, forget;`,
  "needs real files, or those of LevelDB": `
    raft/node/failures: keep; raft/node/node: get hasLostFiles; raft/node/repair: pace;
    raft/node/snapshots/incoming: #receiveFiles; raft/node/snapshots/outgoing: snapshot, #read;
    raft/storage/log/snapshots: get sizes; raft/storage/log/storage: get diskUsage;
    tables/database: betweenBatches, isIntact;
    tables/durable: format, isEmpty, storageId, betweenBatches, onDamage, #moveIn, startsIn, catchUp, pathOf;
    tables/durable: keyOf, findDamage; tables/load-when-open: findDamage;
    store/modules/member/caller-queries: #onSlowRead;`,
  "only the replay of the commands of 0.4.0 calls it": `
    raft/node/supervisor: savedIndex;`,
  "needs real time": `
    raft/interfaces/clock: setTimer, defer, soon; store/modules/member/time-limit: wasIdle, runWithTimeLimit;`,
  "no generator yet: queries that scan, are slow, run twice, or fail in the caller": `
    raft/node/reads: withoutWaiting; store/client/in-process-reads: has, range, scan;
    store/modules/client/nearby-queries: #readAsUsual, readIndex; store/modules/member/query-runner: ask, scan;
    store/modules/member/time-limit: checkAsync, error; store/modules/protocol/indexes: scan;`,
  "no generator yet: these uses of drafts and views, and waiting queries of a definition": `
    replicate/draft/collections: get size, has, getOrInsert, getOrInsertComputed, values, forEach, entries, value, set;
    replicate/draft/contents: get size, clear; replicate/draft/handles: fail, get size, values;
    replicate/draft/overlays: get size; replicate/draft/proxies: setPrototypeOf;
    replicate/draft/views: get size, has, values; raft/interfaces/waiting: get isOver, add, notify;`,
  "no generator yet: a cluster from a backup or from older copies of the data": `
    raft/client/known-cluster: onOtherTimeline; raft/client/member-client: bootstrap, upload;
    raft/cluster/bootstrap: withBackup; raft/cluster/discovery/discovery: #bootstrapFrom, #stage, #untilFilled;
    core/snapshot: onBootstrapFrom; raft/node/failures: adviceOn; raft/node/node: isBackup;
    raft/server/backup-receiver: add, noUpload; raft/server/served-connection: #receiveBackup;
    integrations/two-phase/abandoned-transactions: #examine; integrations/two-phase/records: adopt;`,
  "no generator yet: these kinds of damage, and repairs that overlap or are interrupted": `
    raft/codec/blocks: #damaged; raft/node/repair: join; raft/node/snapshots/incoming: abandon;
    tables/durable-table: get writes;`,
  "no generator yet: these edits of schemas, tables and workflows": `
    tables/records: unknownTable; store/jobs/client/attempt: warn; store/jobs/client/parking: park;
    store/jobs/client/replay: repeatText; store/jobs/client/step: get hasTimedOut;
    store/releases/member/admission: isOld; store/releases/member/check: #hasRows, #addLimit;
    store/releases/member/rollout: #isInvalidRow;
    store/releases/member/samples: coversSummary, readIn, gapsIn, checksAny, withFields, valueAt, fieldsIn, isShown;
    store/releases/member/samples: counts, read, matters; store/modules/protocol/hidden-fields: bare; store/keys/state/keys: isFinal;`,
  "no generator yet: a storage on a key-value database, and some rare calls and errors": `
    raft/node/backup-log: logChanged; raft/server/with-clients: attributed;
    raft/storage/key-value: *; store/jobs/client/step: #onAbort; store/jobs/client/worker: #refuse, #sendApart;
    store/jobs/member/warnings: #countDropped; store/modules/member/recorded-effects: has;
    integrations/two-phase/abandoned-transactions: late;`,
};

/** The path below `src` and the name of each function in `NOT_CALLED`. */
export const LISTED: readonly (readonly [path: string, name: string])[] = [
  ...Object.values(NOT_CALLED)
    .join("")
    .matchAll(/(\S+): ([^;]+);/g),
].flatMap(([, file, names = ""]) => names.split(", ").map((name) => [`${file}.ts`, name] as const));

/** Returns whether the usual batch must call a function of a file. */
export function mustBeCalled(path: string, name: string): boolean {
  return canBeSimulated(path) && !LISTED.some((each) => each[0] === path && each[1] === name);
}
