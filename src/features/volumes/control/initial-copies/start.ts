/** Chooses the node for an initial copy, and starts the transfer that restores the snapshot there. */
import { after } from "../../../../lib/clock.ts";
import type { Random } from "../../../../lib/random.ts";
import { meetsConstraints } from "../../../../manager/common/constraints.ts";
import { dataLocation } from "../../../../manager/common/data-location.ts";
import { buildTask } from "../../../../manager/common/rows.ts";
import { isLive } from "../../../../manager/common/slots.ts";
import { findVolume, taskVolumes } from "../../../../manager/common/task-volumes.ts";
import { featureLevels, hasLevel } from "../../../../model/feature-level.ts";
import type { Service } from "../../../../model/service.ts";
import type { Task } from "../../../../model/task.ts";
import { updateRow } from "../../../../store/actions.ts";
import type { Action, View } from "../../../../store/types.ts";
import { isDirectoryRepository } from "../../model/backup-repository.ts";
import type { ManagedVolume } from "../../model/managed-volume.ts";
import { hasElapsed } from "../deadlines.ts";
import { initialCopiesPerNodeMax, initialCopyRetryMs, targetRecheckMs } from "../limits.ts";
import { createLinkLookup } from "../linked-volumes.ts";
import { chooseTarget } from "../targets.ts";
import { newTransfer, type TransferContext } from "../transfers.ts";
import { findNextCopy, findRunningCopy, isCopyDeclared, type NextCopy } from "./state.ts";

type DueCopy = Extract<NextCopy, { kind: "due" }>;

/** Returns null unless the volume waits for its initial copy, and that can begin now. */
export function startInitialCopy(
  volume: ManagedVolume,
  context: TransferContext,
  random: Random,
): Action | null {
  const { view, now, promisedNodeIds, requeueAt } = context;
  // The choice depends on the other transfers. The write of one makes the controller run again.
  if (promisedNodeIds.size > 0) return null;
  const next = findNextCopy(volume, view);
  if (next?.kind !== "due" || !isCopyDeclared(volume.name, next.record.sourceName, view))
    return null;
  const failedAt = next.record.attempt === 1 ? undefined : volume.failures.at(-1)?.at;
  if (failedAt !== undefined && !hasElapsed(failedAt, initialCopyRetryMs, context)) return null;
  const tasks = next.services.map((service) => predictTask(service, volume, context, random));
  const nodeId = chooseNode(volume, next, tasks, context);
  if (nodeId === null) requeueAt(after(now, targetRecheckMs));
  if (nodeId === null || countCopies(nodeId, view) >= initialCopiesPerNodeMax) return null;
  promisedNodeIds.add(nodeId);
  const fields = { id: random.id(), kind: "restore", nodeId, copyId: random.id() } as const;
  // Without a lineage in the source, the volume keeps its own, which no other copy shares.
  const restore = { ...next.source, sourceName: next.record.sourceName };
  return updateRow("volumes", volume, {
    transfer: newTransfer({ ...fields, restore, startedAt: now, progressAt: now }, tasks),
    initialCopy: { ...next.record, transferId: fields.id },
  });
}

/** Ends an initial copy that no service asks for any longer, so that the volume can be removed. */
export function cancelUnwantedCopy(volume: ManagedVolume, view: View): Action | null {
  const copy = findRunningCopy(volume);
  if (copy === undefined || isCopyDeclared(volume.name, copy.sourceName, view)) return null;
  return updateRow("volumes", volume, { transfer: null, initialCopy: undefined });
}

/** A service may have no task for the volume yet, because it is held, sleeps or has a schedule. */
function predictTask(
  service: Service,
  volume: ManagedVolume,
  { view, now }: TransferContext,
  random: Random,
): Task {
  const { task: spec } = service.spec;
  const current = [...view.table("tasks").by("service", service.id)].find(
    (task) => isLive(task) && taskVolumes({ ...task, spec }, view).includes(volume),
  );
  const { slot = 1, nodeId = null } = current ?? {};
  const data = dataLocation(service, slot, view);
  const start = { desired: "running", startNotBefore: null, waitsFor: null } as const;
  const task = buildTask(service, { slot, nodeId, data, ...start }, now, random);
  return { ...task, meta: service.meta };
}

function chooseNode(
  volume: ManagedVolume,
  { source, record, services }: DueCopy,
  tasks: readonly Task[],
  { view, now }: TransferContext,
): string | null {
  const choose = (isWanted: (nodeId: string) => boolean) => {
    const isAllowed = (nodeId: string) => {
      const node = view.table("nodes").get(nodeId);
      if (node === undefined || !hasLevel(node, featureLevels.previews)) return false;
      return (
        isWanted(nodeId) &&
        services.every(({ spec }) => meetsConstraints(spec.task.placement, node))
      );
    };
    return chooseTarget({ volumes: [volume], tasks }, isAllowed, view, now);
  };
  // A task that also mounts another managed volume can run only on the node of that one.
  const linked = createLinkLookup(view)([
    volume,
    ...tasks.flatMap((one) => taskVolumes(one, view)),
  ]);
  const [requiredId] = linked.flatMap(({ transfer, nodeId }) => transfer?.nodeId ?? nodeId ?? []);
  if (requiredId !== undefined) return choose((id) => id === requiredId);
  const failures = record.attempt === 1 ? [] : volume.failures.slice(1 - record.attempt);
  const isUntried = (id: string) => !failures.some(({ nodeId }) => nodeId === id);
  // Perhaps only the node that has written to a directory can read it.
  const secret = view.table("secrets").get(source.secretId)?.spec.data ?? "";
  const writerId =
    isDirectoryRepository(secret) && findVolume(view, record.sourceName)?.backup?.last?.nodeId;
  return (
    choose((id) => tasks.some(({ data }) => data?.nodeId === id)) ??
    choose((id) => isUntried(id) && id === writerId) ??
    choose((id) => isUntried(id) && countCopies(id, view) === 0) ??
    choose((id) => isUntried(id) && countCopies(id, view) < initialCopiesPerNodeMax) ??
    choose(isUntried) ??
    choose(() => true)
  );
}

function countCopies(nodeId: string, view: View): number {
  return [...view.table("volumes").by("node", nodeId)].filter(
    (volume) => volume.transfer?.nodeId === nodeId && findRunningCopy(volume) !== undefined,
  ).length;
}
