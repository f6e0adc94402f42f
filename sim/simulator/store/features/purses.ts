/**
 * A table whose schema differs between builds, and whose migration changes a unique field in some rows. `migrations.ts` deploys and calls it.
 *
 * `unknown-fields-kept`: code keeps the fields that its schema lacks, also in arrays, and stores none from a request. `indexes-migrated`: after a migration has begun, an
 * index is only complete if it has the migrated values of all rows.
 */

import { defineMachine, table } from "../../../../src/store/protocol/define-machine.ts";
import { fromStored } from "../../../../src/store/protocol/values.ts";
import type { Ghost } from "../../safety/ghost.ts";
import type { MachineChecks } from "../checks/machine-checks.ts";
import { PURSE_PREFIX } from "../checks/to-history.ts";
import type { Process } from "../clients/process.ts";

const OWNERS = ["u", "v", "w", "x", "y", "z"];

type Purse = { owner: string; notes: { worth: number; serial?: number | undefined }[] };

/** The differences between builds. */
interface Edits {
  readonly hasSerials: boolean;
  readonly isMigrated: boolean;
  /** Whether the table has a second index, whose entries the migration keeps. */
  readonly isCounted?: boolean;
}

export class PurseChecks {
  readonly #machines: MachineChecks;

  constructor(ghost: Ghost, machines: MachineChecks) {
    this.#machines = machines;
    machines.listeners.push(({ index }) => {
      const { store } = machines.model;
      const byOwner = store.indexes.all.find(({ name }) => name === "byOwner");
      if (byOwner === undefined) return;
      const isFinal =
        !byOwner.awaitsMigration && store.migrationsAt(PURSE_PREFIX, index).length > 0;
      for (const key of OWNERS) {
        const found = store.at(PURSE_PREFIX + key, index);
        if (found === undefined) continue;
        const purse = fromStored(found.value) as Purse;
        const text = () => `${key} is ${JSON.stringify(purse)} at index ${index}`;
        if ("isForged" in purse || purse.notes.some(({ worth, serial }) => serial !== worth))
          ghost.report("unknown-fields-kept", text(), undefined);
        if (isFinal && purse.owner !== key)
          ghost.report("indexes-migrated", `byOwner is complete, but ${text()}`, undefined);
      }
    });
  }

  checkRest(): void {
    this.#machines.follow();
  }
}

export function walletOf({ hasSerials, isMigrated, isCounted }: Edits) {
  const validate = (data: unknown): { value: Purse } => {
    const { owner, notes } = data as Purse;
    return {
      value: {
        owner,
        notes: notes.map(({ worth, serial }) => (hasSerials ? { worth, serial } : { worth })),
      },
    };
  };
  const types = undefined as { input: Purse; output: Purse } | undefined;
  const owned = table({ "~standard": { version: 1, validate, types } }).unique("byOwner", "owner");
  const plain: typeof owned = isCounted ? owned.count("all") : owned;
  return defineMachine("wallet", {
    tables: {
      purses: isMigrated
        ? plain.migrate("lower", (row: Purse) => ({ ...row, owner: row.owner.toLowerCase() }))
        : plain,
    },
    commands: {
      turn({ purses }, key: string) {
        const found = purses.get(key);
        if (found !== undefined) purses.set(key, turned(found));
      },
    },
  });
}

/** Writes all rows, or changes one. Only a `late` call of old code writes a row that the migration changes, so a dry run can miss it. */
export function usePurses({ store, rng, variant }: Process, isLate: boolean): Promise<unknown> {
  const [key, way, options] = [rng.pick(OWNERS), rng.below(4), { timeoutMs: 300 }];
  const wallet = walletOf({ hasSerials: way > 1, isMigrated: variant > 0 });
  const purses = store.table(wallet, "purses");
  if (way === 0) return store.use(wallet, options).turn(key);
  return store.transaction(async (tx) => {
    const found = way === 1 && (await tx.table(purses).get(key));
    if (found) tx.table(purses).put(key, turned(found));
    const notes = [5, 20].map((worth) => ({ worth, serial: worth }));
    for (const each of way > 1 ? OWNERS : [])
      tx.table(purses).put(each, {
        owner: isLate && variant === 0 ? each.toUpperCase() : each,
        notes,
      });
  }, options);
}

/** Half of the rows get no unknown field, because a write takes a shorter way if its schema strips nothing. */
function turned(purse: Purse): Purse {
  const request = /[uvw]/i.test(purse.owner) ? { isForged: true } : {};
  return { ...purse, ...request, notes: purse.notes.toReversed() };
}
