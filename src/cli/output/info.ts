/** Formats the output of `shoal info` with the same order and labels as `docker info`. */

import { isMeshRequested } from "../../features/mesh/model/settings.ts";
import { shoalVersion } from "../../lib/version.ts";
import { readLabel, shoalLabels } from "../../model/labels.ts";
import type { InfoJson, SwarmInfoJson } from "../../specs/engine-types.ts";
import { escapeLine, escapeValues } from "./escape.ts";
import { bytesSize, humanDuration } from "./units.ts";

/** Starts each further line of a warning. */
const continuation = "\n         ";

/** `backupLines` end the section about the swarm. */
export function infoText(
  response: InfoJson,
  context: string,
  backupLines: readonly string[] = [],
): string {
  const info = escapeValues(response);
  const text = (key: string): string => {
    const value = info[key];
    return typeof value === "string" || typeof value === "number" ? String(value) : "";
  };
  const lines = [
    "Client:",
    ` Version:    ${shoalVersion}`,
    ` Context:    ${context}`,
    " Debug Mode: false",
    "",
    "Server:",
    ` Containers: ${text("Containers")}`,
    `  Running: ${text("ContainersRunning")}`,
    `  Paused: ${text("ContainersPaused")}`,
    `  Stopped: ${text("ContainersStopped")}`,
    ` Images: ${text("Images")}`,
    ` Server Version: ${text("ServerVersion")}`,
    ` Storage Driver: ${text("Driver")}`,
  ];
  const status = info["DriverStatus"];
  for (const entry of Array.isArray(status) ? status : []) {
    if (Array.isArray(entry)) lines.push(`  ${String(entry[0])}: ${String(entry[1])}`);
  }
  addIfSet(lines, " Logging Driver: ", text("LoggingDriver"));
  addIfSet(lines, " Cgroup Driver: ", text("CgroupDriver"));
  addIfSet(lines, " Cgroup Version: ", text("CgroupVersion"));
  const plugins = (info["Plugins"] ?? {}) as Readonly<Record<string, readonly string[] | null>>;
  lines.push(" Plugins:");
  for (const kind of ["Volume", "Network", "Log"]) {
    lines.push(`  ${kind}: ${(plugins[kind] ?? []).join(" ")}`);
  }
  lines.push(...swarmLines(info.Swarm ?? {}), ...backupLines);
  addIfSet(lines, " Kernel Version: ", text("KernelVersion"));
  addIfSet(lines, " Operating System: ", text("OperatingSystem"));
  addIfSet(lines, " OSType: ", text("OSType"));
  addIfSet(lines, " Architecture: ", text("Architecture"));
  lines.push(
    ` CPUs: ${text("NCPU")}`,
    ` Total Memory: ${bytesSize(Number(info["MemTotal"] ?? 0))}`,
    ` Name: ${text("Name")}`,
    ` ID: ${text("ID")}`,
    ` Docker Root Dir: ${text("DockerRootDir")}`,
    ` Debug Mode: ${String(info["Debug"] ?? false)}`,
  );
  const labels = info["Labels"];
  if (Array.isArray(labels) && labels.length > 0) {
    lines.push(" Labels:", ...labels.map((label) => `  ${String(label)}`));
  }
  lines.push(` Experimental: ${String(info["ExperimentalBuild"] ?? false)}`);
  const warnings = response["Warnings"];
  const warningText = Array.isArray(warnings)
    ? warnings
        .map(
          (warning) =>
            `${String(warning).split(continuation).map(escapeLine).join(continuation)}\n`,
        )
        .join("")
    : "";
  return `${lines.join("\n")}\n\n${warningText}`;
}

function swarmLines(swarm: SwarmInfoJson): string[] {
  const state = swarm.LocalNodeState ?? "inactive";
  const lines = [` Swarm: ${state}`];
  if (state === "inactive" || state === "locked") return lines;
  lines.push(`  NodeID: ${swarm.NodeID ?? ""}`);
  if (swarm.Error) lines.push(`  Error: ${swarm.Error}`);
  lines.push(`  Is Manager: ${swarm.ControlAvailable ?? false}`);
  const cluster = swarm.Cluster;
  if (
    swarm.ControlAvailable === true &&
    cluster !== undefined &&
    !swarm.Error &&
    state !== "error"
  ) {
    const { Spec: spec } = cluster;
    lines.push(
      `  ClusterID: ${cluster.ID}`,
      `  Managers: ${swarm.Managers ?? 0}`,
      `  Nodes: ${swarm.Nodes ?? 0}`,
    );
    const pools = cluster.DefaultAddrPool ?? [];
    if (pools.length > 0) lines.push(`  Default Address Pool: ${pools.join("  ")}  `);
    if ((cluster.SubnetSize ?? 0) > 0) lines.push(`  SubnetSize: ${cluster.SubnetSize}`);
    if ((cluster.DataPathPort ?? 0) > 0) lines.push(`  Data Path Port: ${cluster.DataPathPort}`);
    if (isMeshRequested(spec.Labels ?? {})) lines.push("  Mesh: on");
    if (readLabel(shoalLabels.userNamespace, spec.Labels ?? {}))
      lines.push("  User Namespaces: on");
    const required = readLabel(shoalLabels.userNamespaceRequired, spec.Labels ?? {});
    if (required !== null) lines.push(`  User Namespaces Required: ${required.join(", ")}`);
    lines.push(
      "  Orchestration:",
      `   Task History Retention Limit: ${spec.Orchestration.TaskHistoryRetentionLimit ?? 5}`,
      "  Raft:",
      `   Snapshot Interval: ${spec.Raft.SnapshotInterval ?? 0}`,
    );
    if (spec.Raft.KeepOldSnapshots !== undefined) {
      lines.push(`   Number of Old Snapshots to Retain: ${spec.Raft.KeepOldSnapshots}`);
    }
    lines.push(
      `   Heartbeat Tick: ${spec.Raft.HeartbeatTick}`,
      `   Election Tick: ${spec.Raft.ElectionTick}`,
      "  Dispatcher:",
      `   Heartbeat Period: ${humanDuration((spec.Dispatcher.HeartbeatPeriod ?? 0) / 1e6)}`,
      "  CA Configuration:",
      `   Expiry Duration: ${humanDuration((spec.CAConfig.NodeCertExpiry ?? 0) / 1e6)}`,
      "   Force Rotate: 0",
      `  Autolock Managers: ${spec.EncryptionConfig.AutoLockManagers}`,
      `  Root Rotation In Progress: ${cluster.RootRotationInProgress ?? false}`,
    );
  }
  lines.push(`  Node Address: ${swarm.NodeAddr ?? ""}`);
  const managers = [...(swarm.RemoteManagers ?? [])].map(({ Addr }) => Addr).sort();
  if (managers.length > 0)
    lines.push("  Manager Addresses:", ...managers.map((address) => `   ${address}`));
  return lines;
}

function addIfSet(lines: string[], label: string, value: string): void {
  if (value !== "") lines.push(`${label}${value}`);
}
