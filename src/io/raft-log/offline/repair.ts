/**
 * Repairs a Raft log that is not in use. Only repairs that lose no acknowledged data are performed.
 */
import { assert } from "../../../lib/assert.ts";
import { failure } from "../../../lib/errors.ts";
import type { LogDisk } from "../log-disk.ts";
import { lostLogRemedy, SPARE_NAME } from "../recovery.ts";
import type { CheckResult, LogProblem } from "./check.ts";

/** One step of a repair: `what` describes the action, and `loses` the data that it discards. */
export interface RepairStep {
  readonly what: string;
  readonly loses: string;
}

/**
 * Returns the steps that `repairLog` performs, in order, or an empty list if there is nothing to
 * repair. Throws ShoalError("failed-precondition") if the log is corrupt before its tail or cannot
 * be decrypted. A repair cannot restore acknowledged data, and continuing without it could undo the
 * cluster's decisions.
 */
export function planRepair(checkResult: CheckResult): readonly RepairStep[] {
  const { report } = checkResult;
  const fatalProblems = report.problems.filter(
    ({ kind }) => kind === "damage" || kind === "sealed",
  );
  const [first] = fatalProblems;
  if (first !== undefined) {
    const remedy = first.kind === "sealed" ? first.remedy : lostLogRemedy;
    throw failure(
      "failed-precondition",
      `repairing ${report.directory}: ${first.file}, byte ${first.offset}: ${first.why}${formatOtherCount(fatalProblems)}. ` +
        `This cannot be repaired without losing acknowledged data, so nothing was changed. ${remedy}`,
    );
  }
  const steps = report.problems.map((problem) => toRepairStep(problem, checkResult));
  if (steps.length > 0 && report.spareBytes > 0) {
    const what = `remove ${SPARE_NAME} (${report.spareBytes} bytes, preallocated; the next start recreates it)`;
    steps.push({ what, loses: "nothing" });
  }
  return steps;
}

/**
 * Performs the steps of `planRepair`. Truncated bytes are saved in a file next to the log. If the
 * repair is interrupted, it can be run again.
 */
export async function repairLog(disk: LogDisk, checkResult: CheckResult): Promise<void> {
  const { recovered, report } = checkResult;
  if (planRepair(checkResult).length === 0) return;
  assert(recovered !== null, "a log that can be repaired can be read");
  const last = recovered.segments.at(-1);
  if (recovered.tornTailBytes > 0 && last !== undefined) {
    const bytes = (await disk.read(last.name)).slice(
      recovered.writeOffset,
      recovered.writeOffset + recovered.tornTailBytes,
    );
    await disk.create(tailBackupName(last.name, recovered.writeOffset), bytes, bytes.length);
    await disk.syncDirectory();
    const file = await disk.open(last.name);
    try {
      file.write(new Uint8Array(recovered.tornTailBytes), recovered.writeOffset);
      await file.sync();
    } finally {
      await file.close();
    }
  }
  for (const name of recovered.leftovers) await disk.remove(name);
  if (report.spareBytes > 0) await disk.remove(SPARE_NAME);
  await disk.syncDirectory();
}

function toRepairStep(problem: LogProblem, { recovered, report }: CheckResult): RepairStep {
  const name = problem.file.slice(report.directory.length + 1);
  if (problem.kind === "torn") {
    const what = `cut ${name} at byte ${problem.offset}: ${recovered?.tornTailBytes ?? 0} bytes, kept as ${tailBackupName(name, problem.offset)}`;
    return { what, loses: problem.loss };
  }
  return { what: `remove ${name}: ${problem.why}`, loses: problem.loss };
}

/** Returns the file name for truncated bytes. The log never reads files with such a name. */
function tailBackupName(segment: string, offset: number): string {
  return `cut-${segment}-${offset}`;
}

function formatOtherCount(problems: readonly LogProblem[]): string {
  return problems.length === 1
    ? ""
    : ` (and ${problems.length - 1} more, see \`shoal raft check\`)`;
}
