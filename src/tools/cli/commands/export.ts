/** `quorate export` writes keys, jobs and schedules as JSON Lines, and `quorate import` reads them into a running cluster. */

import type { Command } from "commander";
import { connect } from "../../../index.ts";
import { exportBackup, importFile } from "../../admin/index.ts";
import type { ExportCounts, ExportOptions } from "../../admin/index.ts";
import { asClient, connecting, fileFrom, textOption, timeoutOption } from "../arguments.ts";
import { saveState, withBackup, withInput, withTemporaryFile } from "../backups.ts";
import { call } from "../call.ts";
import { counted, printError, showProgress, writeAll } from "../terminal.ts";
import { loadModules } from "../../../store/embed/member.ts";
import { fileUrl } from "../../../store/embed/options.ts";

export function exportData(command: Command): void {
  connecting(command)
    .description(
      `Writes all keys with their lifetimes, the waiting jobs, the dead letters and the schedules to the standard output, as JSON Lines.
They show the store at one log index. Locks and keys of leases are left out. It refuses if workflows have started. The whole state passes through
a file in TMPDIR, also with --prefix.`,
    )
    .addOption(timeoutOption(", for each part of the state"))
    .addOption(textOption("--prefix <TEXT>", "write only the keys that begin with TEXT"))
    .option("--jobs", "with --prefix: also write jobs, dead letters and schedules")
    .option("--skip-workflows", "name and leave out started workflows, and the jobs that need them")
    .addOption(
      textOption(
        "--backup <FILE>",
        "read this backup, or - for the standard input, instead of a cluster",
      ),
    )
    .action(({ backup, prefix, jobs, skipWorkflows, ...flags }) => {
      const write = (path: string) => writeLines(path, { prefix, jobs, skipWorkflows, onSkipped });
      if (backup !== undefined) return withBackup(backup, write);
      return withTemporaryFile(async (path) => {
        await saveState(flags, path);
        await write(path);
      });
    });
}

export function importData(command: Command): void {
  asClient(command, ", for each batch")
    .description(
      `Reads the result of "quorate export" into a running cluster. It checks the whole file first. Keys, jobs and schedules that exist
are kept, and expired keys are skipped. If it fails or is interrupted, run it again: it continues, and adds nothing twice.`,
    )
    .argument("<FILE>", "the export, or - for the standard input", fileFrom)
    .option("--overwrite", "replace keys and schedules that exist")
    .option("--redrive", "add dead letters as waiting jobs, instead of leaving them out")
    .addOption(
      textOption(
        "--modules <FILE>",
        "file with the modules whose migrations the import runs on older rows",
      ),
    )
    .action((file, { overwrite, redrive, modules: code, ...flags }) =>
      withInput(file, (path) =>
        call(flags, connect, async (db) => {
          const modules = await loadModules(code && fileUrl(code));
          const counts = await importFile(db, path, { overwrite, redrive, modules, onProgress });
          showProgress("");
          const { keys, jobs, schedules, kept, expired, repeated, deadLetters } = counts;
          const remarks = [
            `Imported ${counted(keys, "key")}, ${counted(jobs, "job")} and ${counted(schedules, "schedule")}.`,
            kept > 0 &&
              `Skipped ${counted(kept, "item")} that the cluster already has. --overwrite replaces keys and schedules, but no jobs.`,
            expired > 0 && `Skipped ${counted(expired, "expired key")}.`,
            deadLetters > 0 &&
              `Left out ${counted(deadLetters, "dead letter")}. --redrive runs them again, unless later jobs have replaced them.`,
            repeated > 0 &&
              `Skipped ${counted(repeated, "line")} that an earlier import of this file has handled. To repeat them, first run: quorate kv delete --prefix _import/`,
          ];
          return { json: counts, text: remarks.filter(Boolean).join("\n") };
        }),
      ),
    );
}

function onSkipped(text: string): void {
  showProgress("");
  printError(`Left out ${text}.`);
}

function onProgress(line: number, lines: number): void {
  showProgress(`line ${line} of ${lines}`);
}

async function writeLines(path: string, options: ExportOptions): Promise<void> {
  let counts: ExportCounts | undefined;
  async function* chunks(): AsyncGenerator<string> {
    const lines = exportBackup(path, options);
    let [chunk, count, step] = ["", 0, await lines.next()];
    for (; step.done !== true; step = await lines.next()) {
      chunk += `${step.value}\n`;
      count += 1;
      if (chunk.length < 2 ** 16) continue;
      yield chunk;
      chunk = "";
      showProgress(`${count} lines`);
    }
    yield chunk;
    counts = step.value;
  }
  await writeAll(chunks());
  showProgress("");
  const { keys, jobs, deadLetters, schedules, leasedKeys, locks, workflows } =
    counts as ExportCounts;
  printError(`Exported ${counted(keys, "key")}, ${counted(jobs, "job")}, ${counted(deadLetters, "dead letter")} and ${counted(schedules, "schedule")}.
Left out ${counted(leasedKeys, "key")} of leases, ${counted(locks, "lock")} and ${counted(workflows, "started workflow")}.`);
}
