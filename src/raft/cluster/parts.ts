/** Creates the parts of a node, and passes messages, turns and events on to them. */

import type { Message } from "../../core/message.ts";
import type { RaftError } from "../errors.ts";
import type { PeerIdentity, PeerMessage } from "../interfaces/transport.ts";
import { Announcements } from "./announcements.ts";
import { Discovery } from "./discovery/discovery.ts";
import { Space } from "./disk-space.ts";
import { Bootstrapper, Search } from "./bootstrap.ts";
import { NewAddresses } from "./new-addresses.ts";
import type { Handlers, Host, Moment, Part, PartSettings } from "./part.ts";
import { Verifier } from "./verification/verifier.ts";
import { WallClocks } from "./wall-clocks.ts";
import type { OpenedStorage } from "../interfaces/storage.ts";
import type { Sleeper } from "./sleep.ts";

/** The data that the bootstrapper and the verifier have stored before a restart. */
type Stored = Pick<OpenedStorage, "bootstrap"> & {
  readonly metadata: ReadonlyMap<string, Uint8Array>;
};

/** A member without the option `discover` drops these messages. With it, they may arrive at any stage of a bootstrap. */
const WITHOUT_DISCOVERY = { Presence: ignore, PresenceResponse: ignore, Invitation: ignore };

type ByMoment = Partial<Record<Moment | "never", readonly Part[]>>;

export class Parts {
  readonly clocks: WallClocks;
  readonly bootstrapper: Bootstrapper;
  readonly space: Space;
  readonly announcements: Announcements;
  /** Only with the option `discover`. */
  readonly discovery: Discovery | undefined;
  readonly verifier: Verifier;
  readonly #id: string;
  /** The parts in the order of their turns. */
  readonly #all: readonly Part[];
  /** The same parts by their moments, so that a turn visits each of them once. */
  readonly #byMoment: ByMoment;
  /** The same without those that sleep. */
  readonly #awakeByMoment: ByMoment;
  readonly #sleep: Host["sleep"];
  /** The parts that can keep the member from serving. They are listed apart, because each client call checks them. */
  readonly #waiting: readonly Part[];
  readonly #handlers: Partial<Handlers>;

  constructor(settings: PartSettings, node: Host, { bootstrap, metadata }: Stored) {
    const { discover, raft, transport } = settings;
    const { damage, members, snapshots, state } = node;
    this.#id = raft.id;
    this.#sleep = node.sleep;
    this.clocks = new WallClocks(settings, node);
    this.bootstrapper = new Bootstrapper(settings, node, bootstrap);
    this.space = new Space(settings, node);
    this.announcements = new Announcements(settings, node);
    this.discovery = discover ? new Discovery(settings, node, discover, this) : undefined;
    this.verifier = new Verifier(settings, node, metadata);
    const connections: Part = {
      moment: "before sending",
      onTurn: () => {
        if (members.onTurn(state)) transport.setPeers(members.peers());
      },
      get idleUntil() {
        return members.idleUntil;
      },
    };
    const { clocks, bootstrapper, space, announcements, discovery, verifier } = this;
    const search = new Search(settings, node);
    this.#all = [
      clocks,
      search,
      connections,
      new NewAddresses(settings, node),
      bootstrapper,
      discovery ?? {},
      space,
      snapshots,
      damage,
      verifier,
    ];
    this.#byMoment = byMoment(this.#all);
    this.#awakeByMoment = byMoment(this.#all.filter((part) => !canSleep(part)));
    node.sleep.add(...this.#all.filter(canSleep));
    this.#waiting = this.#all.filter((part) => "waitingFor" in part);
    this.#handlers = {
      ...clocks.messages,
      ...bootstrapper.messages,
      ...space.messages,
      ...announcements.messages,
      ...(discovery?.messages ?? WITHOUT_DISCOVERY),
      ...snapshots.messages,
      ...verifier.messages,
    } satisfies Handlers<Exclude<PeerMessage, Message>>;
  }

  /** The first reason why the member may serve no clients. */
  get waitingFor(): string | undefined {
    for (const { waitingFor } of this.#waiting) if (waitingFor !== undefined) return waitingFor;
    return undefined;
  }

  /** Passes a message to its part, or drops it. Returns the message if it is for the core. */
  receive(message: PeerMessage): Message | undefined {
    if (!this.#allows(message)) return undefined;
    const handle = this.#handlers[message.type] as ((message: PeerMessage) => void) | undefined;
    if (handle === undefined) return message as Message;
    this.#sleep.wake();
    handle(message);
    return undefined;
  }

  onTurn(moment: Moment): void {
    const parts = this.#sleep.isOver ? this.#byMoment : this.#awakeByMoment;
    for (const part of parts[moment] ?? []) part.onTurn?.();
  }

  onPeer(peer: PeerIdentity): void {
    this.#sleep.wake();
    for (const part of this.#all) part.onPeer?.(peer);
  }

  onIdle(): void {
    if (this.#sleep.isOver) for (const part of this.#all) part.onIdle?.();
  }

  notify(event: "onReplacing" | "onReplaced"): void {
    this.#sleep.wake();
    for (const part of this.#all) part[event]?.();
  }

  stop(error: RaftError): void {
    for (const part of this.#all) part.stop?.(error);
  }

  #allows(message: PeerMessage): boolean {
    if (message.type === "Bootstrap") return true;
    // A message for another store of the same name can arrive after this member has lost its disk.
    if (message.to !== this.#id) return false;
    if (message.type in WITHOUT_DISCOVERY) return true;
    if (!this.bootstrapper.allows(message)) return false;
    return message.type !== "AppendEntries" || this.space.canAppend(message.entries);
  }
}

function byMoment(parts: readonly Part[]): ByMoment {
  return Object.groupBy(parts, ({ moment }) => moment ?? "never");
}

function canSleep(part: Part): part is Part & Sleeper {
  return "idleUntil" in part;
}

function ignore(): void {}
