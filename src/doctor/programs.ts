/** Checks the programs that moves and backups of managed volumes need. */
import { type Finding, type ProgramFacts, skipped } from "./types.ts";

const moves = "Managed volumes cannot move to or from this node, or have a standby copy on it.";
const backups = "Volumes on this node cannot be backed up or restored.";

const requirements = [
  { program: "rsync", name: "rsync", minimum: "3.1.3", effect: moves },
  { program: "restic", name: "restic", minimum: "0.14", effect: backups },
  // Earlier releases of `mount` do not know the option nosymfollow.
  { program: "mount", name: "util-linux", minimum: "2.38", effect: backups },
] as const;

/** A problem is only a warning, because a node can run containers without these programs. */
export function programFindings(versions: ProgramFacts): readonly Finding[] {
  return requirements.map(({ program, name: check, minimum, effect }): Finding => {
    const output = versions[program];
    const advice =
      program === "mount"
        ? `Upgrade to a distribution with util-linux ${minimum} or later, such as Debian 12.`
        : `Install ${check} ${minimum} or later.`;
    if (output === null) {
      const message = `${program} is not installed or does not run. ${effect}`;
      return { check, status: "warning", message, advice };
    }
    const version = new RegExp(`${check}\\s+(?:version\\s+)?v?(\\d+(?:\\.\\d+)+)`).exec(
      output,
    )?.[1];
    if (version === undefined) {
      const unavailable = `${program} does not report a version of ${check}. Shoal needs ${minimum} or later.`;
      return skipped(check, { unavailable });
    }
    if (version.localeCompare(minimum, "en", { numeric: true }) >= 0) {
      return { check, status: "ok", message: `${check} ${version} is installed.` };
    }
    const message = `${check} ${version} is older than ${minimum}. ${effect}`;
    return { check, status: "warning", message, advice };
  });
}
