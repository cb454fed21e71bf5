/**
 * The last step of a transfer. No task starts on the new copy before the volume is `ready`, and the
 * previous copy stays sealed in its place until then. Going back to it therefore loses no write.
 */
import type { InstantMs } from "../../../lib/clock.ts";
import { failure } from "../../../lib/errors.ts";
import { nodeName } from "../../../manager/common/lookup.ts";
import { updateRow } from "../../../store/actions.ts";
import type { ActionGroup, View } from "../../../store/types.ts";
import {
  type ActivatingVolume,
  currentOrder,
  type Downtime,
  isActivating,
  type TransferredVolume,
} from "../model/managed-volume.ts";
import { type DeadlineContext, findExcessDowntime, findStall } from "./deadlines.ts";
import { canGoBack } from "./lookup.ts";
import { withDowntime, withFailure } from "./outcomes.ts";
import { switchCopies } from "./switch.ts";
import { describeOutage } from "./targets.ts";

/** Returns the action group that switches the volumes of a transfer to their new copies. */
export function beginActivation(
  volumes: readonly TransferredVolume[],
  downtime: Downtime,
  { view, now }: DeadlineContext,
): ActionGroup {
  const withActivation = (volume: TransferredVolume): TransferredVolume => {
    const { id, kind, copyId, serviceIds, isAutomatic, startedAt = now } = volume.transfer;
    const { nodeId, state, lineage, restoredData, failures } = volume;
    const isUsable = state === "ready" && view.table("nodes").get(nodeId ?? "")?.state === "ready";
    // On the same node, the new copy takes the place of the previous one.
    const canReturn = isUsable && nodeId !== null && nodeId !== volume.transfer.nodeId;
    const previous = canReturn ? { nodeId, copyId: volume.copyId, lineage, restoredData } : null;
    const step = { startedAt, progressAt: now, downtime, isPhaseDone: false, previous, failures };
    return { ...volume, activation: { id, kind, copyId, serviceIds, isAutomatic, ...step } };
  };
  return switchCopies(volumes.map(withActivation), view);
}

/**
 * Returns the next write for the volumes of one activation. They become ready together, so that they
 * can go back together. Without a copy to go back to, the target keeps trying.
 */
export function stepActivation(
  volumes: readonly ActivatingVolume[],
  context: DeadlineContext,
): ActionGroup {
  const { view, now } = context;
  const [first] = volumes;
  if (first === undefined) return [];
  const nodeId = first.nodeId ?? "";
  const { downtime, progressAt } = first.activation;
  const outage = describeOutage(nodeId, true, view);
  if (outage === null && volumes.every(({ activation }) => activation.isPhaseDone)) {
    return volumes.map((volume) => {
      const pauses = withDowntime(volume, volume.activation, now);
      return updateRow("volumes", volume, { state: "ready", activation: undefined, pauses });
    });
  }
  if (!volumes.every((volume) => canGoBack(volume, view))) return [];
  const overdue =
    findExcessDowntime(volumes, downtime, context) ?? findStall(nodeId, progressAt, context);
  const problem = volumes.map((volume) => volume.problem).find((text) => text !== null);
  const reason =
    outage ?? (overdue && problem ? `the new copy was not activated: ${problem}` : overdue);
  return reason === null ? [] : goBack(volumes, reason, view, now);
}

/** Returns the actions that take the volume back, and those that were switched together with it. */
export function cancelActivation(
  volume: ActivatingVolume,
  view: View,
  now: InstantMs,
): ActionGroup {
  const members = [...view.table("volumes").by("node", volume.nodeId ?? "")]
    .filter(isActivating)
    .filter(({ activation }) => activation.id === volume.activation.id);
  if (members.every((member) => canGoBack(member, view)))
    return goBack(members, "it was canceled", view, now, true);
  throw failure(
    "failed-precondition",
    `cannot cancel the transfer of volume ${volume.name}: it has switched to the copy on ${volume.nodeName}, and its previous copy is not available`,
  );
}

/** Makes the previous copies valid again. A container may have written to a new one, so that is kept. */
function goBack(
  volumes: readonly ActivatingVolume[],
  reason: string,
  view: View,
  now: InstantMs,
  isCanceled = false,
): ActionGroup {
  return volumes.flatMap((volume) => {
    const { nodeId, copyId, activation } = volume;
    const { id: transferId, previous, isAutomatic } = activation;
    if (previous === null || nodeId === null) return [];
    const others = volume.copies.filter((copy) => copy.copyId !== previous.copyId);
    const order = currentOrder(volume);
    return updateRow("volumes", volume, {
      nodeId: previous.nodeId,
      nodeName: nodeName(view, previous.nodeId),
      copyId: previous.copyId,
      lineage: previous.lineage,
      restoredData: previous.restoredData,
      generation: volume.generation + 1,
      state: "ready",
      problem: null,
      activation: undefined,
      copies: [...others, { nodeId, copyId, role: "replaced", order, takenAt: now }],
      failures: withFailure(
        { ...volume, failures: activation.failures },
        { transferId, nodeId, reason, at: now, isAutomatic, ...(isCanceled && { isCanceled }) },
      ),
      pauses: withDowntime(volume, activation, now),
    });
  });
}
