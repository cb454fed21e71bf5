/** The backend operations for managed volumes. */

import type {
  ManagedVolumeBackend,
  ManagedVolumeView,
  StartedTransfer,
} from "../../../backend/managed-volumes.ts";
import type { StoreAccess, SwarmAccess } from "../../../daemon/common/store-access.ts";
import { getText } from "../../../lib/advice.ts";
import { present } from "../../../lib/assert.ts";
import { mapInSteps, type Steps } from "../../../lib/steps.ts";
import { nodeName } from "../../../manager/common/lookup.ts";
import type { View } from "../../../store/types.ts";
import { getVolumeStack, requireVolume, serviceVolumes } from "../control/lookup.ts";
import { missingStepsNotices } from "../control/restored-data.ts";
import { displayState, listKeptCopies, volumeNoticeText } from "../control/status.ts";
import { findGroup, findVolumeUsers, targetProblem } from "../control/targets.ts";
import {
  cancelTransfer,
  forgetVolume,
  moveVolume,
  promoteStandby,
  type VolumeChange,
} from "../control/volumes.ts";
import { involvedNodeIds, type ManagedVolume } from "../model/managed-volume.ts";

export function createManagedVolumeBackend({
  clock,
  random,
  change,
  read,
}: Pick<SwarmAccess, "clock" | "random" | "change"> & Pick<StoreAccess, "read">): Omit<
  ManagedVolumeBackend,
  "adopt" | "adoptCopy" | "checkPromotion" | "findElsewhere" | "remove"
> {
  return {
    list: () => read((view) => describeVolumes([...view.table("volumes").all()], view)),
    async get(name) {
      const [found] = await read((view) => describeVolumes([requireVolume(view, name)], view));
      return present(found, `the description of volume ${name}`);
    },
    move: async (name, node) =>
      findStartedTransfer(
        name,
        await change(name, (view) => moveVolume(view, name, node, clock.now(), random)),
      ),
    listMoveTargets: (name) =>
      read(function* (view) {
        const volume = requireVolume(view, name);
        const group = findGroup(volume, findVolumeUsers(view), view);
        const targets = [];
        for (const { id } of view.table("nodes").all()) {
          if (id === volume.nodeId) continue;
          const problem = targetProblem(group, id, view, clock.now());
          targets.push({ NodeID: id, Node: nodeName(view, id), Problem: problem });
          yield;
        }
        return targets;
      }),
    promote: async (name) =>
      findStartedTransfer(name, await change(name, (view) => promoteStandby(view, name, random))),
    async cancel(name) {
      await change(name, (view) => cancelTransfer(view, name, clock.now()));
    },
    async forget(name, isForced) {
      await change(name, (view) => forgetVolume(view, name, random, isForced));
    },
  };
}

/** Returns the transfer that a committed change has started for the volume `name`. */
export function findStartedTransfer(name: string, { group }: VolumeChange): StartedTransfer {
  const [transfer] = group.flatMap((action) =>
    action.table === "volumes" && action.kind === "put" && action.row.name === name
      ? (action.row.transfer ?? [])
      : [],
  );
  const { id: transferId, copyId } = present(transfer, `the transfer of volume ${name}`);
  return { transferId, copyId };
}

function* describeVolumes(
  volumes: readonly ManagedVolume[],
  view: View,
): Steps<readonly ManagedVolumeView[]> {
  const servicesByVolume = new Map(volumes.map(({ name }): [string, string[]] => [name, []]));
  for (const service of view.table("services").by("mounts-volumes", "yes")) {
    for (const { name } of serviceVolumes(service, view)) {
      servicesByVolume.get(name)?.push(service.spec.name);
    }
    yield;
  }
  return yield* mapInSteps(volumes, (volume) => {
    const nodeIds = [...involvedNodeIds(volume), ...volume.failures.map(({ nodeId }) => nodeId)];
    return {
      volume,
      state: displayState(volume, view),
      notice: volumeNoticeText(volume, view),
      missingSteps: missingStepsNotices(volume, view).map(getText),
      services: (servicesByVolume.get(volume.name) ?? []).sort(),
      stack: getVolumeStack(view, volume) ?? "",
      keptCopies: listKeptCopies(volume, view),
      nodeNames: new Map(nodeIds.map((id) => [id, nodeName(view, id)])),
    };
  });
}
