/** `shoal raft` checks and repairs the Raft log of a stopped manager. */
import { errorMessage } from "../../lib/errors.ts";
import {
  checkRaft,
  type LogReport,
  type RaftFiles,
  repairRaft,
} from "../../membership/recovery/raft-offline.ts";
import { printLine, printLines } from "../cli.ts";
import { type CommandContext, CommandError, type CommandSpec } from "../command.ts";
import type { FlagSpec } from "../flag.ts";
import { raftReport } from "../output/raft-report.ts";
import { readSecret } from "../read-secret.ts";

/** The exit code if the log has problems that have not been repaired. */
const problemsExitCode = 1;
/**
 * The exit code if the log cannot be read because it is missing or in use, or because of a disk
 * error.
 */
const unreadableExitCode = 2;

const keyFileFlag: FlagSpec = {
  name: "key-file",
  kind: "string",
  shown: "FILE",
  help: "Node key file that holds the log's data keys (default: the key file next to the log)",
};

const unlockKeyFlag: FlagSpec = {
  name: "unlock-key",
  kind: "string",
  shown: "KEY",
  help: "Unlock key of an autolocked manager, or '-' to read it from the terminal or stdin",
};

const check: CommandSpec = {
  name: "check",
  usage: "[OPTIONS] [DIR]",
  summary: "Check a manager's Raft log for problems",
  arguments: [0, 1],
  flags: [
    keyFileFlag,
    unlockKeyFlag,
    { name: "format", kind: "string", help: "Format output: 'text' or 'json'", default: "text" },
  ],
  run: async (context) => {
    const format = context.flags.text("format") ?? "text";
    if (format !== "text" && format !== "json") {
      throw new CommandError(
        `unknown format "${format}": expected text or json`,
        unreadableExitCode,
      );
    }
    const report = await withExitCodes(async () => checkRaft(await resolveRaftFiles(context)));
    if (format === "json") printLines(context.cli, JSON.stringify(report, null, 2));
    else context.cli.out.write(raftReport(report));
    return reportExitCode(report);
  },
};

const repair: CommandSpec = {
  name: "repair",
  usage: "[OPTIONS] [DIR]",
  summary: "Repair a manager's Raft log if no acknowledged data would be lost",
  arguments: [0, 1],
  flags: [
    keyFileFlag,
    unlockKeyFlag,
    {
      name: "yes",
      short: "y",
      kind: "bool",
      help: "Apply the repair instead of only printing the planned steps",
    },
  ],
  run: async (context) => {
    const { cli, flags } = context;
    let stepCount = 0;
    const outcome = await withExitCodes(async () =>
      repairRaft(await resolveRaftFiles(context), (directory, steps) => {
        stepCount = steps.length;
        if (stepCount === 0) printLine(cli, `${directory}: nothing to repair`);
        else printLine(cli, `${directory}: the repair will`);
        for (const { what, loses } of steps) {
          printLine(cli, `  ${what}`);
          printLine(cli, `    data lost: ${loses}`);
        }
        return flags.isEnabled("yes");
      }),
    );
    if (stepCount === 0) return 0;
    if (outcome.done) {
      printLine(cli, "Repaired.");
      return 0;
    }
    printLine(cli, "Nothing was changed. To apply the repair, run this command again with --yes.");
    return problemsExitCode;
  },
};

export const raftCommands: readonly CommandSpec[] = [check, repair];

async function resolveRaftFiles({ cli, args, flags }: CommandContext): Promise<RaftFiles> {
  const flagValue = flags.text("unlock-key");
  const unlockKey = flagValue === "-" ? await readSecret(cli, "Enter unlock key: ") : flagValue;
  return { path: args[0] ?? null, keyFile: flags.text("key-file"), unlockKey };
}

function reportExitCode(report: LogReport): number {
  return report.problems.length === 0 ? 0 : problemsExitCode;
}

/**
 * Maps errors to exit codes. A refused repair counts as a problem with the log, and any other error
 * means that the log is unreadable.
 */
async function withExitCodes<T>(work: () => Promise<T>): Promise<T> {
  try {
    return await work();
  } catch (error) {
    const isRefused = (error as { readonly code?: unknown } | null)?.code === "failed-precondition";
    throw new CommandError(errorMessage(error), isRefused ? problemsExitCode : unreadableExitCode);
  }
}
