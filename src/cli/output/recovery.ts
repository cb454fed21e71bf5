/** Formats the output of `swarm recover` and the summary of a backup. */
import type { BackupSummary } from "../../membership/recovery/backup.ts";
import type { RecoveryJson } from "../../specs/engine-types.ts";
import { renderColumns, renderTable } from "./table.ts";
import { timeAgo } from "./units.ts";

/** Formats the recovery preview: the objects that are kept and the managers that are demoted. */
export function recoveryText(preview: RecoveryJson, nowMs: number): string {
  const { OtherManagers: otherManagers } = preview;
  const summaryTable = renderColumns(
    [
      [
        "Last change:",
        `entry ${preview.LastIndex}, ${timeAgo(preview.ChangedAt, nowMs).toLowerCase()}`,
      ],
      ["Kept:", countsText(preview)],
      ["Lost:", "any later changes that only other managers acknowledged"],
    ],
    12,
    2,
  );
  const leaderWarning = preview.HasLeader
    ? "\nThe swarm has a leader, so it needs no recovery. Recovering it anyway demotes the other managers.\n"
    : "";
  if (otherManagers.length === 0) return `${summaryTable}${leaderWarning}`;
  const table = renderTable(
    ["MANAGER", "ADDRESS", "REACHABLE"],
    otherManagers.map((manager) => [
      manager.Hostname || manager.NodeID,
      manager.Addr,
      manager.Answers ? "yes" : "no",
    ]),
  );
  const reachableWarning = otherManagers.some((manager) => manager.Answers)
    ? "\nSome of these managers are reachable. If possible, restore quorum instead. Otherwise, stop them before you recover.\n"
    : "\nNone of them answers this manager, which does not prove that they are off. If they are only cut off, they go on as a second swarm, and their tasks keep writing.\n";
  return `${summaryTable}\nThese managers become workers:\n${table}${reachableWarning}${leaderWarning}`;
}

/** Formats the summary of a backup. */
export function backupText(summary: BackupSummary, nowMs: number): string {
  const { OtherManagers: otherManagers } = summary;
  const lines = [
    [
      "Taken:",
      `${summary.TakenAt} (${timeAgo(summary.TakenAt, nowMs).toLowerCase()}) by ${summary.Node}, release ${summary.Release}`,
    ],
    ["Swarm:", `${summary.ClusterID}, root certificate ${summary.RootDigest}`],
    [
      "State:",
      `entry ${summary.Index}${summary.Current ? "" : "; the swarm had no leader, so newer entries may be missing"}`,
    ],
    ["Contains:", countsText(summary)],
    ["Autolock:", summary.Autolock ? "on, with the unlock key from the time of the backup" : "off"],
    ...(otherManagers.length === 0
      ? []
      : [["Managers:", `a restore demotes ${otherManagers.join(", ")}`]]),
  ];
  return renderColumns(lines, 12, 2);
}

/** Formats the number of swarm objects of each type. */
function countsText(counts: {
  readonly Nodes: number;
  readonly Services: number;
  readonly Networks: number;
  readonly Secrets: number;
  readonly Configs: number;
}): string {
  const { Nodes, Services, Networks, Secrets, Configs } = counts;
  return `nodes ${Nodes}, services ${Services}, networks ${Networks}, secrets ${Secrets}, configs ${Configs}`;
}

/** Lists the volumes that a restored swarm does not have yet, or returns an empty string. */
export function awaitedVolumesText({ AwaitedVolumes: volumes = [] }: RecoveryJson): string {
  if (volumes.length === 0) return "";
  const table = renderTable(
    ["VOLUME", "WAS ON", "NEXT STEP"],
    volumes.map(({ Name, Node, Service }) => [
      Name,
      Node,
      Service === null
        ? 'if no node has it, run a command that "shoal volume ls" offers'
        : `copy its data to this host if you have it, and then run "shoal service update --force ${Service}"`,
    ]),
  );
  return `\nThe managers have not confirmed where these volumes are, so their new tasks wait:\n${table}`;
}
