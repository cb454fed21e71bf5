/** Names the Git commit of a project, for the history of its stack. */
import { execute } from "../../../io/programs/execute.ts";

const timeoutMs = 3_000;
const subjectLengthMax = 100;

/** Returns null without Git or outside a repository. */
export async function describeCommit(directory: string): Promise<string | null> {
  const git = (...args: string[]) =>
    execute("git", ["--no-optional-locks", "-c", "core.fsmonitor=false", ...args], {
      directory,
      timeoutMs,
    });
  const [log, status] = await Promise.all([
    git("log", "-1", "--no-show-signature", "--format=%h %s"),
    git("status", "--porcelain", "--", "."),
  ]);
  if (log.problem !== null) return null;
  const isClean = status.problem === null && status.stdout === "";
  return `${log.stdout.trim().slice(0, subjectLengthMax)}${isClean ? "" : " (with uncommitted changes)"}`;
}
