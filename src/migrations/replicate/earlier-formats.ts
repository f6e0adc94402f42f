/** Stands before the state machine of a definition, and takes over while its log has the format of 0.4.0 or of the preview. */

import { bufferOf, graceFor } from "../../replicate/definition/entries.ts";
import { Views } from "../../replicate/draft/views.ts";
import { nextTurn, SLICE_MS } from "../../replicate/definition/held-state.ts";
import type { Machine } from "../../replicate/definition/machine.ts";
import { isRaftError, messageOf, rejection, type RaftError } from "../../raft/errors.ts";
import type { MachineHost } from "../../raft/interfaces/hooks/supervised.ts";
import type { AppliedCommand } from "../../raft/interfaces/state-machine.ts";
import type { StateRecord } from "../../raft/interfaces/verification.ts";
import { privateText } from "../../raft/util/logging.ts";
import { CommandReplay, needsFormerBuild } from "./command-replay.ts";
import { NO_EXCEPTIONS, type OldHeader } from "./command-replay.ts";
import { conversionOf, isConversion, pieceOf } from "./conversion.ts";
import { OLD_FORMAT, peeked } from "./old-snapshots.ts";
import { formatOf } from "../../replicate/definition/snapshot-lines.ts";
import { OldState } from "./old-state.ts";
import { UNNAMED_SNAPSHOT } from "./unnamed-formats.ts";
import { UnnamedReplay } from "./unnamed-replay.ts";
import { Watermark } from "./watermark.ts";

export class EarlierFormats {
  /** Whether the log has commands, and not patches. */
  isActive = false;
  /** The index of the last entry in an earlier format. */
  appliedIndex = 0;
  readonly replay: CommandReplay;
  readonly #machine: Machine;
  readonly #state: OldState;
  readonly #unnamed: UnnamedReplay;
  /** The pieces of a conversion whose last entry has not come yet. */
  #pieces: Uint8Array[] = [];

  constructor(machine: Machine) {
    this.#machine = machine;
    this.#state = new OldState(machine.state);
    this.replay = new CommandReplay(machine, this.#state);
    this.#unnamed = new UnnamedReplay(machine, this.#state);
  }

  /** Whether a snapshot would lack something that later entries need. */
  get isUnconfirmed(): boolean {
    return (
      this.replay.failure !== undefined || this.#pieces.length > 0 || this.#unnamed.isUnconfirmed
    );
  }

  get graceMs(): number {
    return graceFor(this.#pieces);
  }

  start(host: MachineHost): void {
    this.replay.watermark = new Watermark(host);
  }

  apply(entries: readonly AppliedCommand[]): string[] | Promise<string[]> {
    const machine = this.#machine;
    if (!this.isActive && machine.header.version === 0 && isOldDecision(entries[0])) {
      Object.assign(machine.header, { leader: { id: "", term: 0 }, exceptions: NO_EXCEPTIONS });
      this.#setActive(true);
    }
    return this.isActive ? this.#applyOld(entries) : machine.apply(entries);
  }

  query(asked: unknown): unknown {
    return this.replay.failure ? this.#machine.nextChange() : this.#machine.query(asked);
  }

  async *records(): AsyncGenerator<readonly StateRecord[]> {
    this.#assertConfirmed();
    const records = this.#machine.records();
    yield* this.isActive ? this.#state.buffered(records) : records;
  }

  async *snapshot(): AsyncGenerator<Uint8Array> {
    if (!this.isActive) return yield* this.#machine.snapshot();
    this.#assertConfirmed();
    if (this.#pieces.length > 0)
      throw rejection("RAFT_UNAVAILABLE", "the state is being converted");
    try {
      yield* this.#state.snapshot({ ...this.#machine.header });
    } catch (error) {
      throw isRaftError(error)
        ? error
        : needsFormerBuild(privateText("RAFT_UNSUPPORTED", messageOf(error)));
    }
  }

  /** See `UnnamedReplay.checkEnd`. */
  checkEnd(): void {
    this.#unnamed.checkEnd();
  }

  /** Rejects like `checkEnd`, and with the same code if the state has a value that cannot be stored. */
  async checkState(): Promise<void> {
    this.checkEnd();
    if (this.isActive && !this.isUnconfirmed) for await (const _ of this.snapshot());
  }

  /** Converts a state that was restored outside of a cluster, as its leader would. Rejects like `snapshot`. */
  async convert(place: Omit<AppliedCommand, "payload">): Promise<void> {
    if (!this.isActive) return;
    this.checkEnd();
    const chunks = await Array.fromAsync(this.snapshot());
    await this.apply(conversionOf(chunks, 2 ** 20).map((payload) => ({ ...place, payload })));
  }

  async restore(given: AsyncIterable<Uint8Array>): Promise<void> {
    const machine = this.#machine;
    const [start, chunks] = await peeked(given);
    const format = formatOf(start);
    if (format === OLD_FORMAT || format === UNNAMED_SNAPSHOT) {
      if (!machine.hasCode && format !== OLD_FORMAT) throw needsCode();
      let header = machine.header;
      const value = await this.#state.read(chunks, (line) => {
        header = (JSON.parse(this.#unnamed.currentLine(line)) as [string, OldHeader])[1];
        machine.assertFits(header);
      });
      this.#setActive(true);
      machine.replace(header, value);
      this.#unnamed.onRestored();
    } else {
      await machine.restore(chunks);
      this.#setActive(false);
      machine.onVersion?.(machine.header);
    }
    // A member with an open exception makes no snapshot.
    [this.replay.failure, this.#pieces] = [undefined, []];
  }

  async #applyOld(entries: readonly AppliedCommand[]): Promise<string[]> {
    const machine = this.#machine;
    if (!machine.hasCode) throw needsCode();
    const clock = machine.state.host?.clock;
    const results: string[] = [];
    let since = clock?.now() ?? 0;
    for (const entry of entries) {
      if (clock !== undefined && clock.now() - since >= SLICE_MS) {
        await nextTurn(clock);
        since = clock.now();
      }
      if (!this.isActive) results.push(...machine.apply([entry]));
      else {
        await this.#state.idle();
        results.push(await this.#applyEntry(entry));
        this.appliedIndex = entry.index;
        machine.onChanged();
      }
    }
    return results;
  }

  async #applyEntry(entry: AppliedCommand): Promise<string> {
    if (!isConversion(entry.payload)) {
      // The leader has stopped within its conversion, and the next one begins with a decision.
      this.#pieces = [];
      return (await this.#unnamed.apply(entry)) ?? (await this.replay.apply(entry));
    }
    const machine = this.#machine;
    const { failure, watermark } = this.replay;
    if (failure !== undefined) throw needsFormerBuild(failure.problem);
    const { isLast, bytes } = pieceOf(entry.payload);
    this.#pieces.push(bytes);
    if (!isLast) return "";
    // The new state has no frozen part, and shares no object with the user's code.
    await this.#state.load(this.#pieces, true);
    this.#pieces = [];
    watermark?.onShown(entry);
    const { version, fields, names, indexOffset } = machine.header;
    this.#setActive(false);
    machine.replace(
      { version, fields, names, changedAt: entry.index, indexOffset },
      machine.state.value,
    );
    // No later code must have to run the old commands, and 0.4.0 refuses the new snapshot.
    machine.snapshotThrough = entry.index;
    machine.state.host?.logger.info("logs patches from now on, which quorate 0.4.0 cannot read");
    // That ends the quarantine of a member whose state has differed.
    machine.state.host?.compare(entry.index);
    return "";
  }

  #setActive(isActive: boolean): void {
    this.isActive = isActive;
    this.#machine.views = isActive ? new BareViews(this.#machine) : new Views();
  }

  #assertConfirmed(): void {
    const { failure } = this.replay;
    if (failure !== undefined)
      throw rejection("RAFT_UNAVAILABLE", `the state is not confirmed yet: ${failure.problem}`);
  }
}

/** Gives reads the real state, because a view cannot show the parts of a frozen object. As in 0.4.0, the root is new after each change. */
class BareViews {
  readonly size = 0;
  readonly #machine: Machine;
  #root: object | undefined;

  constructor(machine: Machine) {
    this.#machine = machine;
  }

  read<Value>(root: object, read: (view: object) => Value): Value {
    return read((this.#root ??= this.#machine.header.fields.length > 0 ? { ...root } : root));
  }

  forget(): void {
    this.#root = undefined;
  }
}

function needsCode(): RaftError {
  const text =
    "the backup has data of an earlier quorate that only your code can read: name the file of your definition with --definition";
  return rejection("RAFT_INVALID_OPTION", text);
}

function isOldDecision(entry: Pick<AppliedCommand, "payload"> | undefined): boolean {
  return entry !== undefined && bufferOf(entry.payload).toString("latin1", 0, 9) === '={"type":';
}
