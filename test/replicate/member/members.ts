/** Members with the state machine and the calls of `replicate`, on a manual clock. Each member can run other code. */

import { Calls } from "../../../src/raft/client/calls.ts";
import { RaftClient, withClients } from "../../../src/raft/client/index.ts";
import type { NodeOptions, Replicated, Storage } from "../../../src/raft/index.ts";
import type { AnyDefinition } from "../../../src/replicate/definition/definition.ts";
import { stateMachineOf } from "../../../src/replicate/definition/json-state.ts";
import { DefinitionCalls, MemberCalls } from "../../../src/replicate/member/calls.ts";
import { Lines } from "../../store/embed/members.ts";
import { Cluster } from "../../support/cluster.ts";

type Commands = Record<string, (state: never, input?: unknown) => unknown>;
type Member<State> = Replicated<{ initial: State; commands: Commands }> & {
  logger: Lines;
  kill(): Promise<void>;
};

/** Starts one member for each definition. They are numbered from 1, and the first one leads. */
export function membersOf<State = Record<string, unknown>>(...definitions: object[]) {
  return membersWith<State>({}, ...definitions);
}

interface Setup {
  readonly node?: Pick<NodeOptions, "snapshot" | "verifyEveryMs" | "bounds" | "limits" | "tuning">;
  /** Gets each state machine before its start. */
  readonly prepare?: (machine: ReturnType<typeof stateMachineOf>, n: number) => void;
}

export async function membersWith<State>(
  { node: shared = {}, prepare }: Setup,
  ...definitions: object[]
) {
  const storages = new Map<string, Storage>();
  const lostTypes = new Set<string>();
  const cluster = Cluster.prepare<unknown, unknown, unknown>({
    size: definitions.length,
    node: shared,
    policy: ({ type }) => (lostTypes.has(type) ? [] : [0]),
    storage: (storage, id) => (storages.set(id, storage), storage),
  });
  const { clock, network } = cluster;
  const running: Member<State>[] = [];
  const at = (n: number) => running[n] as Member<State>;
  const settle = <Value>(promise: Promise<Value>) => clock.settle(promise);

  async function start(n: number, definition: object): Promise<Member<State>> {
    const [id, logger, options] = [`n${n}`, new Lines(), cluster.clientOptions(`c${n}`)];
    const stateMachine = stateMachineOf(definition as AnyDefinition, shared.bounds);
    prepare?.(stateMachine, n);
    const joining = {
      members: undefined,
      join: cluster.ids.map((each) => `${each}:1`),
      address: `${id}:1`,
    };
    const own = {
      logger,
      ...(n > definitions.length && joining),
      ...withClients(stateMachine, { clock }),
    };
    const { node, disk } = await cluster.boot(id, undefined, own);
    const client = new Calls({ ...options, stateMachine: stateMachine.name });
    const close = () => settle(client.close().then(() => node.stop()));
    const kill = () => {
      network.crash(id);
      disk.crash();
      void node.stop({ signal: AbortSignal.abort() });
      return close();
    };
    const calls = new DefinitionCalls(new MemberCalls(node, client), stateMachine.machine);
    return (running[n] = Object.assign(calls, { node, logger, close, kill }) as never);
  }

  async function lead(n: number): Promise<void> {
    await settle(at(n).ready());
    const leader = running.find((each) => each?.node.isLeader) as Member<State>;
    await settle(leader.node.transferLeadership(`n${n}`));
    await clock.advance(200);
  }

  /** Restarts these members one after the other with other code. */
  async function deploy(definition: object, ...numbers: number[]): Promise<void> {
    for (const n of numbers) {
      await at(n).close();
      await settle((await start(n, definition)).ready());
    }
  }

  for (const [position, definition] of definitions.entries()) await start(position + 1, definition);
  await lead(1);
  return {
    clock,
    network,
    lostTypes,
    /** Returns a client in another process. */
    connect: <Definition extends { commands: object }>() =>
      RaftClient.connect<Definition>({
        ...cluster.clientOptions("remote"),
        stateMachine: at(1).node.status().stateMachine,
      }),
    at,
    settle,
    start,
    lead,
    deploy,
    storageOf: (n: number) => storages.get(`n${n}`) as Storage,
    propose: (n: number, ...call: Parameters<Member<State>["propose"]>) =>
      settle(at(n).propose(...call)),
    read: (n: number) => settle(at(n).read()),
    waitingFor: (n: number) => at(n).node.status().waitingFor,
  };
}
