/** The request with which a manager measures or prunes the disk of a node. */

/** The reply to `measure` is a DiskUsage, and that to the other operations is a GarbageReport. */
export interface DiskRequest {
  readonly operation: "measure" | "prune" | "plan-prune";
}

/** How long a manager waits for the reply to each operation. */
export const diskTimeoutsMs: Readonly<Record<DiskRequest["operation"], number>> = {
  measure: 20_000,
  "plan-prune": 60_000,
  prune: 300_000,
};
