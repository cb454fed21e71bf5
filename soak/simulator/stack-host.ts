/** Lets a simulated node carry out the orders for stacks whose lifetime has ended. */
import { judgeVolume } from "../../src/features/expiry/model/orders.ts";
import type { StackHost } from "../../src/features/expiry/node/agent-part.ts";
import type { SimVolumes } from "./volumes.ts";

export function openStackHost(
  volumes: SimVolumes,
  hasTasks: (stack: string) => boolean,
): StackHost {
  return {
    hasTaskContainers: async (stack) => hasTasks(stack),
    async release(lifetimeId) {
      for (const volume of volumes.volumes.values()) {
        if (volume.record.lifetimeId !== lifetimeId) continue;
        volume.record = { ...volume.record, lifetimeId: undefined };
      }
    },
    async delete(order) {
      const names = [...volumes.volumes.values()]
        .filter(({ record }) => judgeVolume(order, record) === "delete")
        .map(({ record }) => record.name);
      for (const name of names) volumes.remove(name);
      for (const copyId of order.deletion?.copyIds ?? []) volumes.spares.delete(copyId);
      return { outcomes: names.map((name) => ({ kind: "volume", name })), hasFailed: false };
    },
  };
}
