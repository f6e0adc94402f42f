/** Creates servers in the role that a test needs. */

import { majority } from "../../../src/core/quorum.ts";
import { must } from "../../../sim/tools/model-checker/disk.ts";
import { from } from "./say.ts";
import { Server, type Setup } from "./server.ts";

/** Returns a candidate that has sent its vote requests and received no votes. */
export function candidate(setup: Setup = {}): Server {
  const server = new Server({ ...setup, options: { preVote: false, ...setup.options } });
  server.timeOut();
  must(server.role === "candidate", "the server is a candidate");
  server.sent();
  return server;
}

/** Returns a leader whose first messages have not been answered. */
export function leader(setup: Setup = {}): Server {
  const voters = (setup.voters ?? "abc").split("");
  const server = voters.length === 1 ? alone(setup) : candidate(setup);
  const others = voters.filter((id) => id !== server.id);
  const needed = majority(voters.length) - 1;
  for (const id of others.slice(0, needed)) {
    server.receive(from(id, server.state.currentTerm, server.id).vote());
  }
  for (const id of (setup.outgoing ?? "").split("")) {
    if (id === "" || server.role === "leader") continue;
    server.receive(from(id, server.state.currentTerm, server.id).vote());
  }
  must(server.role === "leader", "the server is the leader");
  server.step({ type: "tick" });
  server.sent();
  return server;
}

/** Returns a leader whose whole log, including the no-op entry, is on all members and committed. */
export function leaderInAgreement(setup: Setup = {}): Server {
  const server = leader(setup);
  const { voters = "abc", outgoing = "", learners = "" } = setup;
  const term = server.state.currentTerm;
  for (const id of new Set(voters + outgoing + learners)) {
    if (id !== server.id) server.receive(from(id, term, server.id).agrees(server.lastIndex));
  }
  server.sent();
  return server;
}

/** Returns a follower that has just received a heartbeat in `term`. */
export function follower(
  setup: Setup & { readonly leader: string; readonly term: number },
): Server {
  const server = new Server(setup);
  server.receive(from(setup.leader, setup.term, server.id).heartbeat());
  server.sent();
  return server;
}

function alone(setup: Setup): Server {
  const server = new Server({ ...setup, options: { preVote: false, ...setup.options } });
  return server.timeOut();
}
