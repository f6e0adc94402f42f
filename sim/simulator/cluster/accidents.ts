/**
 * The accidents of a platform, which hit a healed cluster. `accidents-heal`: the platform has kept the rules of the guide, so the cluster works again.
 *
 * The faults of `platform.ts` ask the checks which disks the cluster can spare, so they cannot show that the votes were in the wrong place.
 * This file knows only what an operator sees: instances, their readiness, the list of members, and whether calls succeed.
 */

import type { MemberStatus } from "../../../src/raft/interfaces/members.ts";
import { SMALL_BYTES } from "../schedule/action.ts";
import type { Accident } from "../schedule/schedule.ts";
import { Rng } from "../util/random.ts";
import { isolate, limitSize } from "./network-faults.ts";
import type { Platform } from "./platform.ts";
import type { SimProcess } from "./process.ts";
import type { Simulation } from "./simulation.ts";

/** Times in election timeouts. The guide asks for a grace period of at least 15 seconds. */
const MIN_GRACE = 30;
const WORKS_WITHIN = 80;
const SWAPPED_WITHIN = 160;
/** A leader stops after 20, the next one waits 120 for a dead learner, and then all wait another 20. */
const STOPPED_WITHIN = 180;

export class Accidents {
  readonly #simulation: Simulation;
  readonly #platform: Platform;
  readonly #rng: Rng;
  readonly #timeoutMs: number;
  readonly #majority: number;

  constructor(simulation: Simulation, platform: Platform) {
    this.#simulation = simulation;
    this.#platform = platform;
    this.#rng = new Rng(simulation.schedule.seed, "accidents");
    this.#timeoutMs = simulation.schedule.raft.electionTimeoutMs ?? 500;
    this.#majority = (platform.model.voters + 1) / 2;
  }

  /** Plays an accident, and checks that the cluster works afterwards. */
  async play(accident: Accident): Promise<void> {
    const stories = {
      "bad-release": () => this.#badRelease(),
      "late-successors": () => this.#lateSuccessors(),
      "blue-green": () => this.#blueGreen(),
      "unhealthy-voters": () => this.#unhealthyVoters(),
      shutdown: () => this.#shutdown(),
    };
    await stories[accident]();
    await this.#expectService(`after the accident ${accident}`);
  }

  /** New instances hang or crash together, and a rollback deletes them. The rollout halts while enough old ones for a majority are left. */
  async #badRelease(): Promise<void> {
    const [rng, platform, simulation] = [this.#rng, this.#platform, this.#simulation];
    await this.#makeRoom(this.#majority);
    const old = rng.shuffled(platform.instances);
    const bad = this.#launch(rng.between(2, 4), rng.chance(600_000));
    await this.#untilReady(bad);
    const spare = Math.min(bad.length, old.length - this.#majority);
    await this.#replace(old.slice(0, rng.between(0, spare)));
    for (let crashes = rng.pick([0, 0, 1, 2]); crashes > 0; crashes -= 1) {
      await this.#pass(rng.between(5, 20));
      for (const { slot } of bad) simulation.crash(slot);
      await this.#pass(rng.pick([1, 5, 25]));
      for (const { slot } of bad) simulation.start(slot);
    }
    await this.#pass(rng.between(1, 25));
    for (const each of bad) this.#delete(each);
  }

  /** Tells most instances to stop long before their successors start. With `ephemeralDisk`, the grace period can end in between. */
  async #lateSuccessors(): Promise<void> {
    const [rng, { instances, model }] = [this.#rng, this.#platform];
    const going = rng.shuffled(instances).slice(rng.pick([1, 1, 2]));
    for (const each of going) {
      this.#terminate(each, () => this.#delete(each));
      await this.#pass(rng.pick([0, 0, 0, 1, 3]));
    }
    await this.#pass(MIN_GRACE);
    if (model.ephemeralDisk) for (const each of going) this.#delete(each);
    await this.#pass(rng.below(15));
    this.#platform.fill();
  }

  /** All instances are told to stop while their successors are cut off. */
  async #blueGreen(): Promise<void> {
    await this.#makeRoom(this.#platform.model.voters);
    const { instances: old, model } = this.#platform;
    const fresh = this.#launch(model.voters);
    if (this.#rng.chance(500_000)) await this.#untilReady(fresh);
    const cuts = fresh.map(({ slot }) =>
      isolate(this.#simulation, slot, { direction: "both", clients: false }),
    );
    for (const each of old) this.#terminate(each, () => this.#delete(each));
    await this.#pass(this.#rng.between(25, 45));
    for (const { end } of cuts) end?.();
    await this.#pass(WORKS_WITHIN, () => {
      this.#platform.fill();
      return !old.some((each) => this.#platform.isClosing(each));
    });
  }

  /** A voter responds but cannot work, so a learner must get its vote. If all disks are full, the votes must stay. */
  async #unhealthyVoters(): Promise<void> {
    const [rng, platform, simulation] = [this.#rng, this.#platform, this.#simulation];
    await this.#untilReady(this.#launch(platform.model.voters + 1 - platform.instances.length));
    // The votes may still be spreading over the zones.
    await this.#pass(12);
    const problem = rng.pick(["full", "all full", "hanging disk", "large packets"] as const);
    const unhealthy =
      problem === "all full" ? platform.instances : [rng.pick(await this.#voters())];
    const cures = unhealthy.map(({ slot, disk }) => {
      this.#record(slot, `becomes unhealthy: ${problem}`);
      if (problem === "large packets") return limitSize(simulation, slot, SMALL_BYTES).end;
      if (problem === "hanging disk") disk.device.stalledUntilUs = simulation.scheduler.nowUs + 1e9;
      else disk.device.level = "full";
      if (disk.device.level === "full") simulation.excuses.record("quota");
      return () => disk.heal();
    });
    if (problem === "all full") {
      await this.#pass(5);
      const voters = await this.#voters();
      if (await this.#pass(30, () => voters.some((each) => this.#isLearner(each))))
        this.#fail("a vote moves from one full disk to another");
    } else {
      if (
        !(await this.#pass(SWAPPED_WITHIN, () => unhealthy.every((each) => this.#isLearner(each))))
      )
        this.#fail(`an unhealthy voter keeps its vote (${problem}), although a learner is healthy`);
      await this.#expectService(`next to an unhealthy instance (${problem})`);
    }
    for (const cure of cures) cure?.();
  }

  /** All instances stop and keep their disks, together or one after the other. Any majority of the voters starts again. */
  async #shutdown(): Promise<void> {
    const [rng, simulation, { instances }] = [this.#rng, this.#simulation, this.#platform];
    const isTogether = rng.chance(500_000);
    let voters = await this.#voters();
    // A learner that has died within the last minute may only be cut off, so the voters wait for it.
    const hasDead = this.#members()?.length !== instances.length;
    const grace = isTogether && hasDead ? STOPPED_WITHIN : MIN_GRACE;
    for (const group of isTogether ? [instances] : rng.shuffled(instances).map((each) => [each])) {
      for (const each of group) this.#terminate(each, () => simulation.crash(each.slot));
      const haveStopped = await this.#pass(grace, () => {
        voters = this.#listedVoters() ?? voters;
        return group.every(({ isUp }) => !isUp);
      });
      if (isTogether && !haveStopped) this.#fail("all instances are leaving, but do not stop");
      for (const { slot } of group) simulation.crash(slot);
    }
    for (const { slot } of rng.shuffled(voters).slice(0, this.#majority)) simulation.start(slot);
    await this.#expectService("with a majority of the voters' disks");
    for (const { slot } of instances) simulation.start(slot);
  }

  /** Scales down until `count` nodes are free, but keeps as many instances as there are voters. */
  async #makeRoom(count: number): Promise<void> {
    const { instances, model } = this.#platform;
    const kept = Math.max(model.voters, this.#simulation.processes.length - count);
    await this.#replace(this.#rng.shuffled(instances).slice(kept));
  }

  /** Stops instances one after the other, and deletes their disks. */
  async #replace(instances: readonly SimProcess[]): Promise<void> {
    for (const each of instances) {
      this.#terminate(each, () => this.#delete(each));
      if (!(await this.#pass(WORKS_WITHIN, () => each.isLost)))
        this.#fail(`${each.name} does not stop, although enough instances are ready`);
    }
  }

  #launch(count: number, hasNewZones = false): readonly SimProcess[] {
    return Array.from({ length: count }).flatMap(
      (_, at) => this.#platform.launch(undefined, hasNewZones ? `new-${at}` : undefined) ?? [],
    );
  }

  #terminate(process: SimProcess, onStopped: () => void): void {
    this.#record(process.slot, "is told to stop");
    void this.#platform.terminate(process, onStopped);
  }

  #delete(process: SimProcess): void {
    if (!process.isLost) this.#record(process.slot, "is deleted with its disk");
    this.#platform.destroy(process);
  }

  async #untilReady(instances: readonly SimProcess[]): Promise<void> {
    await this.#pass(WORKS_WITHIN, () => instances.every(({ node }) => node !== undefined));
    let ready = 0;
    for (const { node } of instances)
      node?.ready().then(
        () => (ready += 1),
        () => undefined,
      );
    if (!(await this.#pass(WORKS_WITHIN, () => ready === instances.length)))
      this.#fail("a new instance does not get ready");
  }

  /** Returns the leader's list, if there is a leader. */
  #members(): readonly MemberStatus[] | undefined {
    return this.#simulation.processes[this.#simulation.leader() ?? -1]?.node?.status().members;
  }

  #listedVoters(): readonly SimProcess[] | undefined {
    const voters = this.#members()?.filter(({ learner }) => !learner);
    return (
      voters && this.#platform.instances.filter(({ name }) => voters.some(({ id }) => id === name))
    );
  }

  async #voters(): Promise<readonly SimProcess[]> {
    await this.#pass(
      WORKS_WITHIN,
      () => this.#listedVoters()?.length === this.#platform.model.voters,
    );
    return this.#listedVoters() ?? this.#platform.instances;
  }

  #isLearner(process: SimProcess): boolean {
    return this.#listedVoters()?.includes(process) === false;
  }

  async #expectService(when: string): Promise<void> {
    const calls = this.#simulation.workload.callByAll(WORKS_WITHIN * this.#timeoutMs);
    if (!(await this.#pass(WORKS_WITHIN, () => calls.every(({ outcome }) => outcome === "ok"))))
      this.#fail(`the cluster does not work ${when}`);
  }

  /** Lets election timeouts pass under a light load, until `isDone`. Returns whether it became true. */
  async #pass(timeouts: number, isDone = (): boolean => false): Promise<boolean> {
    const { safety, scheduler, workload } = this.#simulation;
    for (let left = timeouts; left > 0 && !isDone() && !safety.violation; left -= 1) {
      if (left % 3 === 0) workload.callByAll(0);
      await scheduler.run(scheduler.nowUs + 1000 * this.#timeoutMs);
    }
    return isDone();
  }

  #record(node: number, text: string): void {
    this.#simulation.recorder.emit({ type: "operator", node, text });
  }

  #fail(text: string): void {
    this.#simulation.safety.report("accidents-heal", text, undefined);
  }
}
