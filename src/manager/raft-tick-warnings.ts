/**
 * Warns about the Raft ticks in the swarm's spec. Provisioning tools set them, and like dockerd,
 * Shoal stores them without changing its timing.
 */
import type { ClusterSpec } from "../model/cluster.ts";
import { defaultClusterSpec } from "../model/defaults.ts";

export function raftTickWarnings({ electionTick, heartbeatTick }: ClusterSpec): readonly string[] {
  const isDefault =
    electionTick === defaultClusterSpec.electionTick &&
    heartbeatTick === defaultClusterSpec.heartbeatTick;
  if (isDefault) return [];
  return [
    `WARNING: The swarm's election tick (${electionTick}) and heartbeat tick (${heartbeatTick}) have no effect, because the Raft timeouts adapt to delays. The daemon setting "slowdown" lengthens them.`,
  ];
}
