/** Passes the orders to reboot on to the nodes. */
import type { SessionContext, SessionPart } from "../../../manager/dispatcher/session-part.ts";
import type { Change } from "../../../store/types.ts";
import type { ToAgent } from "../../../wire/session.ts";

export class RebootOrders implements SessionPart {
  readonly #sessions: SessionContext["sessions"];

  constructor({ sessions }: SessionContext) {
    this.#sessions = sessions;
  }

  observe(change: Change): void {
    const order = findRebootOrder(change);
    if (order !== null) this.#sessions.get(order.nodeId)?.channel.send(order.message);
  }
}

/** Only a change is an order. A stored one may be from before the loss of another node. */
export function findRebootOrder(
  change: Change,
): { readonly nodeId: string; readonly message: ToAgent } | null {
  if (change.table !== "reboots") return null;
  const [before, after] = [change.before?.current, change.after?.current];
  if (after?.orderedAt == null || after.orderedAt === before?.orderedAt) return null;
  return { nodeId: after.nodeId, message: { kind: "reboot", id: after.id, bootId: after.bootId } };
}
