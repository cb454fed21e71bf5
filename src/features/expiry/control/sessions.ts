/** Sends the nodes their orders for stacks whose lifetime has ended, and stores their reports. */

import { nodeName } from "../../../manager/common/lookup.ts";
import type {
  NodeSession,
  SessionContext,
  SessionPart,
} from "../../../manager/dispatcher/session-part.ts";
import { updateRow } from "../../../store/actions.ts";
import type { Action, Change, View } from "../../../store/types.ts";
import type { FeatureToManager, FirstAssignments } from "../../../wire/session.ts";
import { type Outcome, outcomesMax, withOutcomes } from "../model/lifetime.ts";
import { type StackOrder, toOrder } from "../model/orders.ts";

/** The length to which the texts of a report are cut. */
const textLengthMax = 255;

export class LifetimeSessions implements SessionPart {
  readonly #context: SessionContext;
  readonly #staleNodeIds = new Set<string>();
  /** The reports by lifetime and node. One write stores all that have arrived. */
  readonly #reports = new Map<string, Map<string, readonly Outcome[]>>();

  constructor(context: SessionContext) {
    this.#context = context;
  }

  observe({ table, before, after }: Change): void {
    if (table !== "stackLifetimes") return;
    const [earlier, later] = [new Set(before?.nodeIds), new Set(after?.nodeIds)];
    const changed = [...earlier, ...later].filter((id) => earlier.has(id) !== later.has(id));
    for (const nodeId of changed) this.#staleNodeIds.add(nodeId);
    if (changed.length > 0) this.#context.requestFlush();
    if (before !== null && later.size === 0) this.#reports.delete(before.id);
  }

  firstAssignments({ nodeId }: NodeSession, view: View): FirstAssignments {
    const stackOrders = listOrders(view, nodeId);
    return stackOrders.length === 0 ? {} : { stackOrders };
  }

  flush(view: View): void {
    for (const nodeId of this.#staleNodeIds) {
      const session = this.#context.sessions.get(nodeId);
      session?.channel.send({ kind: "stack-orders", orders: listOrders(view, nodeId) });
    }
    this.#staleNodeIds.clear();
  }

  receive({ nodeId }: NodeSession, message: FeatureToManager): void {
    if (message.kind !== "stack-report") return;
    const { store, writer } = this.#context;
    const row = store.view().table("stackLifetimes").get(String(message.lifetimeId));
    if (row === undefined || !row.nodeIds.includes(nodeId)) return;
    const reports = this.#reports.get(row.id) ?? new Map<string, readonly Outcome[]>();
    const outcomes = readOutcomes(message.outcomes, nodeName(store.view(), nodeId));
    this.#reports.set(row.id, reports.set(nodeId, outcomes));
    writer.write(
      `lifetime/${row.id}`,
      (view) => storeReports(view, row.id, reports),
      () => {},
    );
  }
}

function listOrders(view: View, nodeId: string): readonly StackOrder[] {
  return [...view.table("stackLifetimes").by("node", nodeId)].map(toOrder);
}

function storeReports(
  view: View,
  id: string,
  reports: ReadonlyMap<string, readonly Outcome[]>,
): Action | null {
  const row = view.table("stackLifetimes").get(id);
  if (row === undefined || !row.nodeIds.some((nodeId) => reports.has(nodeId))) return null;
  const outcomes = row.nodeIds.flatMap((nodeId) => reports.get(nodeId) ?? []);
  return updateRow("stackLifetimes", row, {
    nodeIds: row.nodeIds.filter((nodeId) => !reports.has(nodeId)),
    removal: row.removal && withOutcomes(row.removal, outcomes),
  });
}

/** The fields are not trusted, because any worker can send a report. */
function readOutcomes(reported: unknown, node: string): readonly Outcome[] {
  const items: readonly (Partial<Outcome> | null)[] = Array.isArray(reported) ? reported : [];
  return items.slice(0, outcomesMax).flatMap((item): Outcome[] => {
    const { kind, name, reason, isLeftOver } = item ?? {};
    if ((kind !== "volume" && kind !== "image") || typeof name !== "string") return [];
    const kept = typeof reason === "string" && {
      reason: reason.slice(0, textLengthMax),
      ...(isLeftOver === true && { isLeftOver }),
    };
    return [{ kind, name: name.slice(0, textLengthMax), node, ...kept }];
  });
}
