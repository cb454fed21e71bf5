/**
 * Error messages about a node's swarm state. Those that Docker also has are copied exactly, because
 * scripts match on them.
 */

import type { InstantMs } from "../lib/clock.ts";
import type { Manager } from "../manager/manager.ts";
import type { NodeRole } from "../model/node.ts";

export const notManagerText: string =
  'This node is not a swarm manager. Use "docker swarm init" or "docker swarm join" to connect this node to swarm and try again.';
export const workerText: string =
  "This node is not a swarm manager. Worker nodes can't be used to view or modify cluster state. Please run this command on a manager node or promote the current node to a manager.";
export const alreadyInSwarmText: string =
  'This node is already part of a swarm. Use "docker swarm leave" to leave this swarm and join another one.';
export const lockedText: string =
  'Swarm is encrypted and needs to be unlocked before it can be used. Please use "docker swarm unlock" to unlock it.';
export const expiredText: string =
  "Swarm certificates have expired. To replace them, leave the swarm and join again.";
export const unknownRootText: string =
  "this node's certificate was issued by a root that the swarm no longer knows; run `docker swarm leave` on this node, then join again";
export const leaveLockedText: string =
  "Swarm is encrypted and locked. Please unlock it first or use `--force` to ignore this message.";

export const removedText: string =
  "this node was removed from the swarm; run `docker swarm leave --force` to clear its remaining state";
export const clonedText: string =
  "another machine uses this node's identity; run `docker swarm leave` on this machine, then join again to give it a new identity";

export const outdatedLogText: string =
  "this manager has lost Raft entries that it had acknowledged, probably because its disk was restored from a snapshot, so it has stopped acting as a manager; on another manager, run `docker node demote` and then `docker node promote` for this node";

/** Returns the message for an expired certificate that the node still expects to renew. */
export function renewingText(expiredAt: InstantMs, now: InstantMs): string {
  const format = (at: InstantMs) => new Date(at).toISOString().replace(/\.\d+Z$/, "Z");
  return `Swarm certificates have expired. This node's certificate was valid until ${format(expiredAt)}, and its clock shows ${format(now)}. Correct the clock if it is wrong. Otherwise the node renews its certificate as soon as it reaches a manager.`;
}

/**
 * Returns Docker's warning for a manager that tries to leave without `--force` (moby
 * daemon/cluster/swarm.go).
 */
export function leaveText(manager: Manager): string {
  const status = manager.raft.status();
  const { voters } = status.membership;
  const reachable =
    status.role === "leader"
      ? voters.filter(
          (id) => id === status.id || status.progress.some((peer) => peer.id === id && peer.active),
        ).length
      : voters.length;
  const text =
    "You are attempting to leave the swarm on a node that is participating as a manager. ";
  if (voters.length <= 1) {
    return `${text}Removing the last manager erases all current state of the swarm. Use \`--force\` to ignore this message. `;
  }
  const losesQuorum = reachable - 1 < Math.floor(voters.length / 2) + 1;
  return `${text}${
    losesQuorum
      ? `Removing this node leaves ${reachable - 1} managers out of ${voters.length}. Without a Raft quorum your swarm will be inaccessible. `
      : ""
  }The only way to restore a swarm that has lost consensus is to reinitialize it with \`--force-new-cluster\`. Use \`--force\` to suppress this message.`;
}

/** The join of a manager whose advertised address belongs to a router has timed out. */
export function hiddenManagerText(address: string, nodeId: string): string {
  return `Timeout was reached before node joined: this node is behind NAT, and the other managers must reach it at ${address}. ${undoJoinText(nodeId, "manager")}. Then forward that port to this node, or join it as a worker`;
}

/** A manager of an earlier release has admitted a node whose IPv6 address it cannot use. */
export function ipv6UnsupportedText(nodeId: string, role: NodeRole): string {
  return `this node cannot join with an IPv6 address, because the manager runs an earlier release. ${undoJoinText(nodeId, role)}. Then upgrade the managers, or use IPv4 addresses`;
}

/** Names the commands that remove the entry of a node whose join has failed. */
function undoJoinText(nodeId: string, role: NodeRole): string {
  const demotion = role === "manager" ? `"docker node demote ${nodeId}" and ` : "";
  return `Run ${demotion}"docker node rm --force ${nodeId}" on a manager`;
}
