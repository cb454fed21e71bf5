/** Names the Git commit of a project, for the history of its stack. */
import { execute, type ProgramResult } from "../../../io/programs/execute.ts";

const timeoutMs = 3_000;
const subjectLengthMax = 100;

/** Returns null without Git or outside a repository. */
export async function describeCommit(directory: string): Promise<string | null> {
  const git = (...args: string[]) => runGit(directory, ...args);
  const [log, status] = await Promise.all([
    git("log", "-1", "--no-show-signature", "--format=%h %s"),
    git("status", "--porcelain", "--", "."),
  ]);
  if (log.problem !== null) return null;
  const isClean = status.problem === null && status.stdout === "";
  return `${log.stdout.trim().slice(0, subjectLengthMax)}${isClean ? "" : " (with uncommitted changes)"}`;
}

export function runGit(directory: string, ...args: readonly string[]): Promise<ProgramResult> {
  const options = ["--no-optional-locks", "-c", "core.fsmonitor=false"];
  return execute("git", [...options, ...args], { directory, timeoutMs });
}
