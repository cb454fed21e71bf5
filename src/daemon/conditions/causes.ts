/** Finds the largest consumer of whatever a node is short of. */
import type { ContainerUsage } from "../../backend/containers.ts";
import type { Engine } from "../../engine/engine.ts";
import { formatDiskSize } from "../../model/disk-usage.ts";
import type { ConditionKind } from "../../model/node-conditions.ts";
import type { HostSupplies } from "./host-supplies.ts";

/** Each function returns a phrase such as "container web.1.abc (412 MB)", or null. */
export type CauseFinders = Partial<Record<ConditionKind, () => Promise<string | null>>>;

export interface DiskCauses {
  readonly largestDiskUse: () => Promise<string | null>;
  readonly largestInodeUse: () => Promise<string | null>;
}

export function createCauseFinders(
  engine: Pick<Engine, "list" | "control">,
  supplies: Pick<HostSupplies, "memory" | "processIds">,
  { largestDiskUse, largestInodeUse }: DiskCauses,
): CauseFinders {
  const largest = async (
    resource: "memory" | "processIds",
    measure: (usage: ContainerUsage) => number,
    format: (amount: number) => string,
  ): Promise<string> => {
    const { total = 0, free = 0 } = supplies[resource]() ?? {};
    let outside = total - free;
    let top = { name: "", amount: 0 };
    for (const { id, name, state } of await engine.list()) {
      const usage = state === "running" ? await engine.control.usage(id).catch(() => null) : null;
      const amount = usage === null ? 0 : measure(usage);
      outside -= amount;
      if (amount > top.amount) top = { name, amount };
    }
    return outside > top.amount
      ? `processes outside containers (${format(outside)})`
      : `container ${top.name} (${format(top.amount)})`;
  };
  return {
    "disk-low": largestDiskUse,
    "disk-full": largestDiskUse,
    inodes: largestInodeUse,
    "memory-pressure": () =>
      largest(
        "memory",
        ({ memory }) => memory.usageBytes - memory.inactiveFileBytes,
        formatDiskSize,
      ),
    "process-ids": () =>
      largest(
        "processIds",
        ({ pids }) => pids.current,
        (count) => `${count} process IDs`,
      ),
  };
}
