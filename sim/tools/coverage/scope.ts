/** Says which files of `src` the simulator can run. The guide has the same list. */

/** The other files, by the start of their paths below `src`, with the reason. Tests with real sockets, files and processes run them. */
export const NOT_SIMULATED: Readonly<Record<string, readonly string[]>> = {
  "sockets, TLS and their handshake": [
    "raft/transport/authentication.ts",
    "raft/transport/dial.ts",
    "raft/transport/frame",
    "raft/transport/handshake.ts",
    "raft/transport/peer",
    "raft/transport/tcp",
    "raft/transport/tls.ts",
    "raft/transport/tokens.ts",
    "raft/util/ports.ts",
  ],
  "real files and LevelDB": [
    "raft/storage/backup-file.ts",
    "raft/storage/file-storage.ts",
    "raft/storage/log/disk-meter.ts",
    "raft/storage/log/file-folder.ts",
    "raft/storage/log/inspection.ts",
    "raft/tables/level",
    "raft/util/folders.ts",
  ],
  "threads and processes": [
    "store/embed/",
    "raft/extensions.ts",
    "raft/service/data-folder.ts",
    "raft/service/identity.ts",
    "raft/service/notes.ts",
    "raft/service/options.ts",
    "raft/service/prepare-folder.ts",
    "raft/service/replica",
    "raft/service/version-file.ts",
    "raft/util/environment.ts",
    "raft/util/platform.ts",
  ],
  "HTTP, metrics, and the clients of other software": [
    "integrations/",
    "store/adapters/index.ts",
    "store/adapters/keyv.ts",
    "store/adapters/socket-io.ts",
    "raft/util/exchange.ts",
    "raft/util/http-responses.ts",
    "store/client/traces.ts",
    "store/http/",
    "store/metrics/",
    "store/opentelemetry/",
    "store/two-phase/postgres",
    "store/util/web.ts",
  ],
  "the command line and its page": ["tools/"],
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

/** The functions that the seeds need not call, with the reason. Each pattern is tested on `PATH NAME`. */
export const NOT_CALLED: Readonly<Record<string, RegExp>> = {};

/** Returns whether the usual batch must call a function of a file. */
export function mustBeCalled(path: string, name: string): boolean {
  const isListed = Object.values(NOT_CALLED).some((pattern) => pattern.test(`${path} ${name}`));
  return canBeSimulated(path) && !isListed;
}
