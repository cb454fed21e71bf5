/** Corrects a recovered row's spare copies, which are as old as the row, from the probes of the nodes. */
import type { InstantMs } from "../../../lib/clock.ts";
import { featureLevels, hasLevel } from "../../../model/feature-level.ts";
import type { View } from "../../../store/types.ts";
import type { VolumeProbe } from "../../../wire/volumes.ts";
import { findSpareCopy, isStandbyCopy, withoutRoles, withStandbyCopy } from "../model/copies.ts";
import type { ManagedVolume } from "../model/managed-volume.ts";
import { chooseNewestSpare, type FoundSpare, reportedSparesMax } from "../model/spare-copies.ts";
import { isId } from "./reports.ts";

/** A larger epoch in a report is not plausible, and could not be increased for ever. */
const epochMax = 2 ** 32;

/** The fields of the probes are not trusted, because any worker can send one. */
export function learnFromProbes(
  volume: ManagedVolume,
  probes: ReadonlyMap<string, VolumeProbe>,
  view: View,
): Pick<ManagedVolume, "epoch" | "copies"> {
  const spares = [...probes].flatMap(([nodeId, probe]) =>
    readSpares(probe).map((spare) => ({ ...spare, nodeId })),
  );
  // The same backup may have been restored before, so the nodes can know later epochs than the row.
  const epoch = [
    ...spares.map(({ order }) => order),
    ...[...probes.values()].map(({ history }) => history),
  ]
    .map((stored) => (stored?.volumeId === volume.id ? (stored.epoch ?? 0) : 0))
    .filter((stored) => Number.isSafeInteger(stored) && stored < epochMax)
    .reduce((highest, stored) => Math.max(highest, stored + 1), volume.epoch ?? 0);
  const recorded = findSpareCopy(volume);
  if (recorded !== null && probes.has(recorded.nodeId) && !reportsCopies(recorded.nodeId, view)) {
    spares.push({ nodeId: recorded.nodeId, copyId: recorded.copyId, takenAt: recorded.takenAt });
  }
  // A recorded copy that its node does not report has been removed, or was left incomplete by a run.
  const copies = volume.copies.filter(
    ({ role, nodeId, copyId }) =>
      (role !== "standby" && role !== "fallback") ||
      !probes.has(nodeId) ||
      !reportsCopies(nodeId, view) ||
      spares.some((spare) => spare.copyId === copyId),
  );
  const newest = chooseNewestSpare(spares, volume.id);
  if (newest === undefined) return { epoch, copies };
  const { nodeId, copyId, takenAt } = newest;
  // It is newer than the recorded copies, and older than each one that is taken from now on.
  const found = { nodeId, copyId, takenAt, order: { epoch, generation: 0, index: 0 } };
  const others = copies.map((copy) =>
    copy.order.epoch < epoch ? copy : { ...copy, order: { ...copy.order, epoch: epoch - 1 } },
  );
  if (volume.copies.some((copy) => isStandbyCopy(copy) && copy.copyId === copyId)) {
    return { epoch, copies: withStandbyCopy({ copies: others }, found) };
  }
  return {
    epoch,
    copies: [...withoutRoles({ copies: others }, "fallback"), { ...found, role: "fallback" }],
  };
}

/** A node of an earlier release reports neither the ID nor the history of its copies. */
export function reportsCopies(nodeId: string, view: View): boolean {
  return hasLevel(view.table("nodes").get(nodeId), featureLevels.dataSafety);
}

function readSpares({ spare, spares }: VolumeProbe): readonly FoundSpare[] {
  const reported: readonly (FoundSpare | undefined)[] = Array.isArray(spares)
    ? spares.slice(0, reportedSparesMax)
    : [spare];
  return reported.flatMap((item) => {
    const takenAt = Number(item?.takenAt) as InstantMs;
    if (!isId(item?.copyId) || Number.isNaN(new Date(takenAt).getTime())) return [];
    const { order } = item;
    const isOrdered = [order?.epoch, order?.generation, order?.index].every(Number.isSafeInteger);
    return [{ copyId: item.copyId, takenAt, order: isOrdered ? order : undefined }];
  });
}
