/** Help pages of the command line. */

import { UsageError } from "./failures.ts";

/** First port of a cluster that `start` runs, and of the endpoints that `kv` and `status` use by default. */
export const DEFAULT_BASE_PORT = 7101;
export const DEFAULT_ENDPOINTS: readonly string[] = [0, 1, 2].map(
  (offset) => `127.0.0.1:${DEFAULT_BASE_PORT + offset}`,
);

export const HELP = `quorate: a replicated key-value store, built on the Raft consensus algorithm

  quorate start      run a cluster on this machine, with three members or more
  quorate demo       kill the leader of such a cluster under load, and check that no write is lost
  quorate node       run one member, for a cluster of several machines
  quorate dashboard  show a running cluster in the browser
  quorate status     show the leader and the state of each member
  quorate members    list, add, remove and replace the members of a running cluster
  quorate kv         read and write keys: get, put, delete, cas, range, watch
  quorate locks      show who holds locks and who waits for them
  quorate jobs       show queues and their jobs, run dead letters again or delete them, and pause queues
  quorate schedules  show the schedules of jobs and their next occurrences
  quorate log        show the log of a stopped member, and check it for damage
  quorate report     write a file for a bug report, without keys and values
  quorate backup     write the state of a cluster to a file
  quorate restore    create a new cluster from a backup
  quorate recover    create a new cluster from the data that is left after a majority was lost, or from volume snapshots

  quorate help COMMAND     show all options of a command
  quorate --version        print the version

Exit codes:
  0  success
  1  failure, with an error code on standard error, or a negative result, such as a key that does not exist
  2  invalid arguments
  3  the timeout has passed, and the change of the members continues
  4  the member that "quorate node" runs was removed, or its data is a copy: do not restart it
`;

const CLIENT_OPTIONS = `  --endpoints LIST          addresses of the members: host:port,host:port,... (default: $QUORATE_ENDPOINTS, or those of
                            "quorate start", ${DEFAULT_ENDPOINTS.join(",")})
  --timeout MS              maximum duration of the command in milliseconds (default 5000)
  --json                    print JSON
  --tls-cert FILE --tls-key FILE --tls-ca FILE
                            for a cluster with TLS: certificate and key of this client, and the certificate of the
                            authority that has signed those of the members (PEM; default: $QUORATE_TLS_CERT,
                            $QUORATE_TLS_KEY and $QUORATE_TLS_CA)
`;

const HELP_OF = {
  start: `quorate start [options]

Runs a cluster on this machine until you press Ctrl-C. Each member is a process of its own and listens
on 127.0.0.1. The data is kept for the next start. A member that is killed is restarted after a second; a member that
fails with an error is not.

The command prints a link to a page that shows the cluster. There you can also kill, pause, cut off and restart members.

  --members N               number of members, up to 9 (default 3, or as many as before); if the cluster has fewer, this adds
                            members to it, and if it has more, this says how to remove them
  --data DIR                folder for the data; the members use DIR/n1, DIR/n2 and so on (default ./data)
  --base-port PORT          first of the consecutive ports (default ${DEFAULT_BASE_PORT})
  --verbose                 show all log messages of the members, not only errors
  --election-timeout MS     see "quorate help node"
  --heartbeat MS            see "quorate help node"
`,
  demo: `quorate demo [options]

Starts three members in a temporary folder and writes to them continuously. Then it kills the leader with SIGKILL,
restarts it, and checks that every member has applied every acknowledged write exactly once. The exit code is 1 if
one has not.

  --seconds S               duration of each of the three phases: before the kill, after it, and after the restart
                            (default 3)
`,
  node: `quorate node --id ID --peers LIST --data DIR [options]
quorate node --id ID --join LIST --address HOST:PORT --data DIR [options]

Runs one member of a cluster until it receives SIGINT or SIGTERM. Start one on each machine, with the same --peers.
The cluster is created as soon as all of them run for the first time. With --join, the member waits until an existing
cluster adds it.

  --id ID                   id of this member, 1 to 64 characters without /
  --peers LIST              the first members: id=host:port,id=host:port,...
  --join LIST               addresses of members of an existing cluster: host:port,host:port,...
  --address HOST:PORT       address at which members and clients reach this member (default: the one in --peers). A member
                            that --peers does not list needs it, and joins the cluster of those members, as with --join
  --data DIR                folder for the data of this member
  --listen HOST:PORT        address to listen on (default: the address of this member)
  --health HOST:PORT        answer health checks over HTTP at this address, without TLS: GET /healthz while the process works,
                            GET /readyz with 200 when this member is ready for clients, otherwise with 503, and GET /metrics for
                            Prometheus
  --cluster-id ID           name of the cluster; members with another one are refused (default quorate)
  --tls-cert FILE --tls-key FILE --tls-ca FILE
                            mutual TLS for members and clients (PEM); a member's certificate must contain its id
  --insecure                allow other machines to connect without TLS
  --election-timeout MS     a member that has not heard from the leader for 1 to 2 times this long starts an election
                            (default 500)
  --heartbeat MS            interval between the leader's heartbeats (default 50)
  --snapshot-entries N      number of log entries between two snapshots (default 200000)
  --quota-mib N             refuse new data when the data folder is larger (default: almost half of the disk)
  --reserve-mib N           refuse new data when less is free on the disk (default 256, or a third of a small disk)
  --check-invariants        check all invariants of the algorithm after every step, which is slow, and stop if one is
                            violated
  --stop-with-parent        for programs that start members: report events over the IPC channel, and stop when it closes
`,
  dashboard: `quorate dashboard [options]

Prints a link to a page that shows a running cluster: its members and their last minutes, its load, keys, locks and
queues. Only this machine can open the page, and only with this link. Ctrl-C ends it.

  --allow-changes           allow the page to change keys
  --port PORT               port of the page (default: a free one)
${CLIENT_OPTIONS.replace(/ {2}--timeout.*\n {2}--json.*\n/, "")}`,
  status: `quorate status [options]

Prints one line for each endpoint: the member's role, its term, the leader that it knows, its commit index, the last
entry that it has applied, the range of its log, its last snapshot, and how much of its disk is used and free. The exit code is
1 if no endpoint responds.

  --ready                   first wait until the member at each endpoint is ready: it belongs to a cluster and has applied all
                            that is committed. If one is not ready within the timeout, the exit code is 1
${CLIENT_OPTIONS.replace("(default 5000)", "(default 5000, and 60000 with --ready)")}`,
  members: `quorate members                               list the members, and how far behind each one is
quorate members add NAME=HOST:PORT ...        add members, which run already: quorate node --join
quorate members remove NAME ...               remove members
quorate members replace NAME                  take back a member that has lost its data and runs again
quorate members replace NAME NAME=HOST:PORT   replace a member by another one, which runs already
quorate members cancel                        cancel the change in progress

The cluster keeps working during a change. A new member first receives all data, and votes only then. If the timeout has
passed, the exit code is 3 and the change continues. To wait for it, repeat the command: a change is carried out once.

  --learner                 for add: the members receive all data, but never vote; to change the role of a member, add it
                            again with or without this option
${CLIENT_OPTIONS.replace("(default 5000)", "(default 5000, and 60000 for a change)")}`,
  backup: `quorate backup FILE [options]

Writes the state of a running cluster to a file: every write that was acknowledged before, and none of them in part. The
cluster continues to work. The file gets its name when it is complete. The timeout applies to each part of the state, not to
the whole command.

  --force                   replace the file if it exists
${CLIENT_OPTIONS}`,
  restore: `quorate restore FILE --id ID --address HOST:PORT --data DIR [options]

Creates a new cluster from a backup. It has one member, whose data is written to DIR. The backup is checked first: if it is
incomplete or damaged, nothing is written. The members and the clients of the old cluster cannot use the new one by mistake.

  --id ID                   id of the member
  --address HOST:PORT       address at which members and clients reach it
  --data DIR                folder for its data; it must not contain data yet
  --cluster-id ID           see "quorate help node"
`,
  recover: `quorate recover DIR... --lost LIST [--cluster-id ID]
quorate recover DIR... --copies [--cluster-id ID]

Creates a new cluster if so many members are lost for good that the others can no longer elect a leader. Stop all members
first. Writes that only lost members had are lost, too, even if they were acknowledged.

The member with the most recent data becomes the only member of the new cluster. Its old data stays in its folder, in
"before-recovery". An interrupted command can be repeated. If a majority is left, nothing is changed.

With --copies, the folders are older copies, for example from volume snapshots. One is enough, and they can be from different
moments. All later writes are lost, but fencing tokens go on rising. Run the command once, on one machine.

  DIR                       data folder of a member that is left; all of them must be given. If the last part of its path is
                            not the id of the member, write ID=DIR
  --lost LIST               ids of the lost members: id,id,... They must never start with their old data again
  --copies                  the folders are copies; no other member may start with its old data or with a copy of it
  --cluster-id ID           see "quorate help node"
`,
  kv: `quorate kv get KEY                         print the value; exit code 1 if the key does not exist
quorate kv put KEY VALUE                   set the value
quorate kv delete KEY                      remove the key
quorate kv cas KEY VALUE EXPECTATION       set the value if the expectation holds, otherwise exit code 1
quorate kv cas KEY --delete EXPECTATION    remove the key if the expectation holds, otherwise exit code 1
quorate kv range [START [END]]             print the keys from START to END, without END itself, and their values
quorate kv watch [PREFIX]                  print the keys that begin with PREFIX, and then every change until Ctrl-C: its log
                                           index, its type, the key and the value

A write is applied at most once, even if it is sent several times because a connection is lost. If the command cannot
find out whether the write was applied, it says so.

  --expect VALUE | --expect-absent | --expect-index N
                            the EXPECTATION: the key has this value, does not exist, or was last written at log index N
  --number                  store the value as a number; put a negative number after --: put --number KEY -- -5
  --ttl MS                  for put and cas: the key expires after this time in milliseconds; without it, the key is permanent
  --limit N                 for range: maximum number of keys, up to 1000 (default 100)
  --reverse                 for range: print the keys in descending order
  --local                   for get and range: read what the responding member has applied, which may be out of date
  --after INDEX             for watch: print only the changes after this log index, if a member still has them
${CLIENT_OPTIONS}`,
  locks: `quorate locks [NAME]                          list the processes that hold locks and those that wait for them, in order
quorate locks release NAME TOKEN [PROCESS]    take the lock away from the process that holds it with this token

Semaphores are listed, too, and elections as "_election/NAME". If several processes share a lock, they have the same token, so
add the PROCESS as it is listed: 4711@host.

A process that loses a lock in this way also loses everything else that belongs to the lease of its client: other locks,
elections and registered services. It notices this at the next renewal of its lease, after up to a third of the TTL. Until then, only the
token protects what it uses.

${CLIENT_OPTIONS}`,
  jobs: `quorate jobs list                     list all queues with the numbers of their jobs
quorate jobs list QUEUE               list the jobs of a queue that are waiting, delayed or running
quorate jobs dead QUEUE               list the dead letters of a queue: jobs that have failed for the last time
quorate jobs redrive QUEUE [ID]       run all dead letters again, or the one with this id
quorate jobs delete QUEUE ID          delete a job or a dead letter; if the job is running, its result has no effect
quorate jobs delete-dead QUEUE        delete all dead letters, except those of sagas with steps that were not undone
quorate jobs delete-dead QUEUE --sagas    delete these, too
quorate jobs pause QUEUE              start no more jobs until "quorate jobs resume QUEUE"
quorate jobs resume QUEUE             start jobs again

The exit code is 1 if the queue does not exist, or has no job or dead letter with this ID.

${CLIENT_OPTIONS}`,
  schedules: `quorate schedules    list all schedules with their last and their next occurrence

The times are in UTC. An occurrence is the last one if it has added a job to the queue.

${CLIENT_OPTIONS}`,
  log: `quorate log DIR [options]

Prints the term, the vote, the members, the snapshot and the last entries in the data folder of a stopped member. Commands of the
key-value store are decoded. Nothing in the folder is changed. If the log is damaged, everything that is intact is printed, and the
exit code is 1.

  --from INDEX              first entry to print (default: so that the last entry is printed)
  --limit N                 maximum number of entries (default 20)
  --verify                  print no entries, but check all checksums of the log and the snapshot, and say what is damaged and what
                            to do
  --json                    print JSON, without shortening long commands
`,
  report: `quorate report FILE [options]

Writes what is needed to understand a problem to a file, as JSON: the status of all members, their options and versions, and their last
changes of the role, the leader and the members. The file has the names and addresses of the members, but no keys and no values. The
exit code is 1 if no endpoint responds.

  --force                   replace the file if it exists
${CLIENT_OPTIONS.replace(/^ *--json .*\n/m, "")}`,
};

export type CommandName = keyof typeof HELP_OF;

export function isCommand(text: string | undefined): text is CommandName {
  return text !== undefined && Object.hasOwn(HELP_OF, text);
}

/** Checks that the text is the name of a command. Throws `UsageError` if it is not. */
export function nameOf(text: string): CommandName {
  if (isCommand(text)) return text;
  const names = Object.keys(HELP_OF).join(", ");
  throw new UsageError(`unknown command ${JSON.stringify(text)}: the commands are ${names}`);
}

export function helpFor(name: CommandName): string {
  return HELP_OF[name];
}
