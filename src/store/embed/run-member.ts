/** Runs an embedded member in its own thread or the service's thread: chooses a port, and writes the member info. */

import { randomUUID } from "node:crypto";
import { systemClock } from "../../raft/interfaces/clock.ts";
import type { Logger } from "../../raft/interfaces/logger.ts";
import { TcpTransport } from "../../raft/transport/tcp.ts";
import type { MemberCredentials } from "../../raft/transport/authentication.ts";
import { Scope } from "../../raft/util/scope.ts";
import { prepareFolder } from "../../replicate/member/prepare-folder.ts";
import { USERS } from "./folder-processes.ts";
import { HealthServer } from "./health-server.ts";
import { runMember } from "./member.ts";
import { keepMemberInfo, type ObservedNode } from "../../replicate/member/member-info.ts";
import { decodeCommand, FORMAT_VERSION, isData, STORE_NAME } from "../protocol/commands.ts";
import { fingerprintOf, type StoreMemberInfo } from "./member-info.ts";
import type { Settings } from "./options.ts";

export type Renew = (credentials: MemberCredentials) => void | Promise<void>;

/** The signal, logger and callbacks that the service provides to its embedded member. */
export interface Service {
  /** Aborts when the member must stop. */
  readonly signal: AbortSignal;
  readonly logger: Logger;
  /** Gets the id of the member before its start. */
  readonly onNamed: (id: string) => void;
  /** Called when the member has started, and after each change of its role, its leader or the members. */
  readonly onInfo: (info: StoreMemberInfo) => void;
  /** Receives a function that passes new, validated credentials to the running member. Called before the first `await` of each start. */
  readonly onRenewable: (renew: Renew) => void;
}

/** Runs an embedded member until it is stopped. Rejects with the error that stopped it. */
export async function serve(
  settings: Settings,
  { signal, logger, onNamed, onInfo, onRenewable }: Service,
): Promise<void> {
  const { tcp } = settings;
  const transport = new TcpTransport(tcp);
  onRenewable((credentials) => transport.setCredentials(credentials));
  const owner = { name: STORE_NAME, isIdle, files: [USERS] };
  const options = await prepareFolder(settings, owner, logger);
  const modules = fingerprintOf(settings.modules);
  const path = `/${randomUUID()}`;
  const server = await HealthServer.listen("127.0.0.1:0", path);
  const health = `http://127.0.0.1:${server.port}${path}`;
  using running = new Scope(systemClock, signal);
  let endInfo: (() => Promise<void>) | undefined;
  const onStarted = (member: ObservedNode, code: Partial<StoreMemberInfo>): void => {
    endInfo = keepMemberInfo(member, settings, logger, (common) => {
      const info = { ...common, health, modules, ...code };
      onInfo(info);
      return info;
    });
  };
  try {
    await runMember(
      { ...settings, member: options },
      {
        transport,
        listen: tcp.listen,
        stopping: running.ended(),
        logger,
        health: server,
        onNamed,
        onStarted,
      },
    );
  } finally {
    running.end();
    server.close();
    await endInfo?.();
  }
}

/** Returns whether a command adds no key, job or lock. */
function isIdle(payload: Uint8Array): boolean {
  const command = decodeCommand(payload, FORMAT_VERSION);
  return command !== undefined && !isData(command);
}
