/** Finds the orders to reboot that the dispatcher passes on to nodes. */
import type { Change } from "../../../store/types.ts";
import type { ToAgent } from "../../../wire/session.ts";

/** Only a change is an order. A stored one may be from before the loss of another node. */
export function findRebootOrder(
  change: Change,
): { readonly nodeId: string; readonly message: ToAgent } | null {
  if (change.table !== "reboots") return null;
  const [before, after] = [change.before?.current, change.after?.current];
  if (after?.orderedAt == null || after.orderedAt === before?.orderedAt) return null;
  return { nodeId: after.nodeId, message: { kind: "reboot", id: after.id, bootId: after.bootId } };
}
