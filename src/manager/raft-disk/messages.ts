/** The errors and warnings about the disks of the managers' Raft logs. */
import type { View } from "../../store/types.ts";
import type { DiskStatus } from "./monitor.ts";
import type { DiskState } from "./policy.ts";

const freeSpaceAdvice =
  "Free space on its host, for example with `docker system prune`, or remove the service that fills it with `docker service rm`. If a volume fills it, delete files in the volume, remove it with `docker volume rm`, or enlarge the disk.";
const repairAdvice = "Free space or repair the disk; the manager then recovers by itself.";
const stateTexts: Readonly<Record<Exclude<DiskState, "ok">, string>> = {
  slow: "is on a disk that takes seconds for a write",
  full: "is on a full disk, and uses its reserve",
  exhausted: "is on a full disk, and its reserve is nearly spent",
  failed: "cannot be written",
};

/** Returns why this manager cannot write and what to do, or null if it can write. */
export function failureText({ error }: Pick<DiskStatus, "error">): string | null {
  if (error === null) return null;
  return `this manager's Raft log cannot be written (${error}). ${repairAdvice} Until then, use another manager if there is one.`;
}

/** Returns which writes the swarm refuses and what to do, or null if it refuses none. */
export function restrictionText({ mode, state }: DiskStatus): string | null {
  const isElsewhere = state === "ok" || state === "slow";
  const place = isElsewhere ? "another manager's" : "this manager's";
  // Only the leader knows the disks of the other managers.
  const where = isElsewhere ? "`docker info` on the leader names that manager. " : "";
  const restricted = `the swarm's state is restricted, because the disk of ${place} Raft log is full: nothing can be created or updated`;
  switch (mode) {
    case "open":
      return null;
    case "restricted":
      return `${restricted}, but removals and scale-downs work, and failed tasks are replaced on nodes that have space. ${where}${freeSpaceAdvice}`;
    case "removals-only":
      return `${restricted}, and failed tasks are no longer replaced, but removals and scale-downs work. ${where}${freeSpaceAdvice}`;
    case "frozen":
      return `the swarm's state is frozen, because ${place} Raft log cannot be written: running tasks stay, but changes are not recorded and failed tasks are not replaced. ${repairAdvice}`;
    default:
      return mode satisfies never;
  }
}

/** Returns the warnings for `docker info`. */
export function raftDiskWarnings(status: DiskStatus, view: View): readonly string[] {
  const { state, mode, peers } = status;
  const texts = [restrictionText(status), failureText(status)];
  if (state === "slow" || (state !== "ok" && state !== "failed" && mode === "open"))
    texts.push(`this manager's Raft log ${stateTexts[state]}. It leads only if no other can.`);
  for (const { id, manager, description } of view.table("nodes").by("manager", "yes")) {
    const peerState = peers.get(manager?.raftId ?? "") ?? "ok";
    if (peerState === "ok") continue;
    texts.push(`the Raft log of manager ${description?.hostname ?? id} ${stateTexts[peerState]}.`);
  }
  return texts.flatMap((text) =>
    text === null ? [] : [`WARNING: ${text.charAt(0).toUpperCase()}${text.slice(1)}`],
  );
}
