/** Converts a managed volume to the JSON of the /shoal/v1/volumes routes. */

import { formatTime } from "../../../../api/convert/time.ts";
import type { ManagedVolumeView } from "../../../../backend/managed-volumes.ts";
import { readLabel, shoalLabels } from "../../../../model/labels.ts";
import { compareOrder, findCopy } from "../../model/copies.ts";
import { lineageOf } from "../../model/managed-volume.ts";
import { writeVolumeBackup } from "./volume-backup.ts";

export function writeManagedVolume(described: ManagedVolumeView): object {
  const { volume, state, notice, services, nodeNames, stack, keptCopies } = described;
  const { transfer, keptFrom } = volume;
  const writeNode = (id: string) => ({ NodeID: id, Node: nodeNames.get(id) ?? id });
  const writeCopy = (role: "standby" | "fallback") => {
    const copy = findCopy(volume, role);
    return copy ? { ...writeNode(copy.nodeId), TakenAt: formatTime(copy.takenAt) } : null;
  };
  return {
    ID: volume.id,
    Name: volume.name,
    CreatedAt: formatTime(volume.meta.createdAt),
    Labels: volume.labels,
    Mode: readLabel(shoalLabels.volume, volume.labels),
    State: state,
    Notice: notice ?? "",
    NodeID: volume.nodeId ?? "",
    Node: volume.nodeName,
    CopyID: volume.copyId,
    Generation: volume.generation,
    Lineage: lineageOf(volume),
    Stack: stack,
    KeptFrom: keptFrom ? { Name: keptFrom.name, At: formatTime(keptFrom.at) } : null,
    KeptCopies: keptCopies.map(({ name }) => name),
    Copies: volume.copies
      .toSorted((a, b) => compareOrder(b.order, a.order))
      .map(({ nodeId, copyId, role, takenAt }) => ({
        ...writeNode(nodeId),
        CopyID: copyId,
        Role: role,
        TakenAt: role === "next-standby" || takenAt === 0 ? null : formatTime(takenAt),
      })),
    Fallback: writeCopy("fallback"),
    Size: volume.sizeBytes,
    Services: services,
    Transfer: transfer && {
      ID: transfer.id,
      Kind: transfer.kind,
      Phase: transfer.phase,
      ...writeNode(transfer.nodeId),
      Pass: transfer.progress?.pass ?? 0,
      Bytes: transfer.progress?.bytes ?? 0,
    },
    Failures: volume.failures.map(({ transferId, nodeId, reason, at }) => ({
      TransferID: transferId,
      ...writeNode(nodeId),
      Reason: reason,
      At: formatTime(at),
    })),
    Pauses: (volume.pauses ?? []).map(({ cause, endedAt, durationMs }) => ({
      Cause: cause,
      EndedAt: formatTime(endedAt),
      Seconds: durationMs / 1_000,
    })),
    Backup: writeVolumeBackup(volume),
    MissingSteps: described.missingSteps ?? [],
    Standby: writeCopy("standby"),
  };
}
