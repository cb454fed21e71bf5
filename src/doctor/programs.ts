/** Checks the versions of the outside programs that the daemon runs. */
import { type Finding, type ProgramFacts, skipped } from "./types.ts";

const backups = "Volumes on this node cannot be backed up or restored.";

const requirements = [
  {
    program: "rsync",
    name: "rsync",
    minimum: "3.1.3",
    effect: "Managed volumes cannot move between this node and one that runs Shoal 0.1.0.",
    advice: "Install rsync 3.1.3 or later if a node of the swarm runs Shoal 0.1.0.",
  },
  {
    program: "restic",
    name: "restic",
    minimum: "0.14",
    effect: backups,
    advice:
      "Install restic 0.14 or later. The Red Hat family has it in EPEL. If your distribution has no such version, put the program from https://restic.net in /usr/local/bin.",
  },
  {
    program: "haproxy",
    name: "HAProxy",
    minimum: "2.6",
    effect: "This node cannot serve the routes of the label shoal.http.",
    advice:
      "Install the package haproxy in version 2.6 or later. Shoal runs the program itself, and does not use its service.",
  },
  {
    program: "iptables",
    name: "iptables",
    minimum: "1.8",
    effect: "The firewall may drop the traffic of containers.",
    advice: "Install iptables 1.8 or later.",
  },
  // Version 2.33 added `setpriv --pdeathsig`.
  {
    program: "mount",
    name: "util-linux",
    minimum: "2.33",
    effect: backups,
    advice: "Upgrade to a distribution with util-linux 2.33 or later, such as Debian 12.",
  },
] as const;

/** A problem is only a warning, because a node can run containers without these programs. */
export function programFindings(versions: ProgramFacts): readonly Finding[] {
  // The firewall's checks report that iptables is missing.
  const checked = requirements.filter(
    ({ program }) => program !== "iptables" || versions.iptables !== null,
  );
  return checked.map(({ program, name: check, minimum, effect, advice }): Finding => {
    const output = versions[program];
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
