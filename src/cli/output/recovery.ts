/** Text of `swarm recover`: the rows that a swarm keeps, and the managers that it loses. */
import type { BackupSummary } from "../../membership/recovery/backup.ts";
import type { RecoveryJson } from "../../specs/engine-types.ts";
import { renderColumns, renderTable } from "./table.ts";
import { ago } from "./units.ts";

/** The preview as text. */
export function recoveryText(preview: RecoveryJson, nowMs: number): string {
  const { OtherManagers: others } = preview;
  const kept = renderColumns(
    [
      [
        "Last change:",
        `entry ${preview.LastIndex}, ${ago(preview.ChangedAt, nowMs).toLowerCase()}`,
      ],
      ["Kept:", countsText(preview)],
      ["Lost:", "what other managers acknowledged after the last change"],
    ],
    12,
    2,
  );
  const leader = preview.HasLeader
    ? "\nThe swarm has a leader, so it needs no recovery. Recovering it anyway demotes the other managers.\n"
    : "";
  if (others.length === 0) return `${kept}${leader}`;
  const table = renderTable(
    ["MANAGER", "ADDRESS", "ANSWERS"],
    others.map((one) => [one.Hostname || one.NodeID, one.Addr, one.Answers ? "yes" : "no"]),
  );
  const living = others.some((one) => one.Answers)
    ? "\nSome of them answer. Bring a majority back instead if you can; if not, stop them first.\n"
    : "";
  return `${kept}\nThese managers become workers:\n${table}${living}${leader}`;
}

/** The summary of a backup as text. */
export function backupText(summary: BackupSummary, nowMs: number): string {
  const { OtherManagers: others } = summary;
  const lines = [
    [
      "Taken:",
      `${summary.TakenAt} (${ago(summary.TakenAt, nowMs).toLowerCase()}) by ${summary.Node}, release ${summary.Release}`,
    ],
    ["Swarm:", `${summary.ClusterID}, root certificate ${summary.RootDigest}`],
    [
      "State:",
      `entry ${summary.Index}${summary.Current ? "" : "; the swarm had no leader, newer entries may be missing"}`,
    ],
    ["Holds:", countsText(summary)],
    ["Autolock:", summary.Autolock ? "on, with the unlock key that it had" : "off"],
    ...(others.length === 0 ? [] : [["Then workers:", `its managers ${others.join(", ")}`]]),
  ];
  return renderColumns(lines, 12, 2);
}

/** Of the swarm's objects. */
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
