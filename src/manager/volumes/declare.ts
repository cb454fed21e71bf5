/** Creates a row for each volume that a service declares with a label, and keeps its labels current. */
import type { Random } from "../../lib/random.ts";
import { featureLevels } from "../../model/feature-level.ts";
import { type ManagedVolume, newManagedVolume } from "../../model/managed-volume.ts";
import type { Service } from "../../model/service.ts";
import { isTerminal } from "../../model/task-state.ts";
import {
  declaresVolumes,
  hasManagedLabel,
  mountedVolumes,
  type VolumeDeclaration,
} from "../../model/volume-declarations.ts";
import { checkRow, insertRow, updateRow } from "../../store/actions.ts";
import type { Action, Change, View } from "../../store/types.ts";
import { type Controller, noChange } from "../controller.ts";
import { managersHaveLevel } from "../feature-levels.ts";
import { dataLocation } from "../orchestrator/data-location.ts";
import { isDeepEqual } from "../orchestrator/dirty.ts";
import { managedVolumesMax } from "./limits.ts";
import { findVolume, nodeName, serviceVolumes, templateTask } from "./lookup.ts";

/** The controller's keys are service IDs. */
export const volumeDeclarationController: Controller = {
  name: "volume-declarations",
  keysForChange,
  keysAtStart: servicesWithVolumes,
  reconcile(key, view, _now, random) {
    const service = view.table("services").get(key);
    if (service === undefined || !managersHaveLevel(view, featureLevels.storage)) return noChange;
    let room = managedVolumesMax - view.table("volumes").size;
    const findDataNode = createDataNodeLookup(service, view);
    const actions = serviceVolumes(service, view).flatMap((declaration) => {
      const volume = findVolume(view, declaration.name);
      if (volume !== undefined) return updateLabels(volume, declaration, service) ?? [];
      if (!hasManagedLabel(declaration.labels) || room-- <= 0) return [];
      return createRow(declaration, service, findDataNode(declaration.name), view, random);
    });
    const groups = actions.map((action) => [action, checkRow("services", service)]);
    return { groups, requeueAt: null };
  },
};

function keysForChange(change: Change, view: View): Iterable<string> {
  if (change.table === "services" && change.after !== null) {
    const hasNewSpec = change.before?.specVersion !== change.after.specVersion;
    return hasNewSpec && change.after.spec.task.container.mounts.length > 0
      ? [change.after.id]
      : [];
  }
  if (change.table === "tasks" && change.before === null && change.after !== null) {
    return declaresVolumes(change.after.spec.container) ? [change.after.serviceId] : [];
  }
  const isVolumeRemoved = change.table === "volumes" && change.after === null;
  const isManagerUpgraded =
    change.table === "nodes" &&
    change.before?.manager != null &&
    (change.after?.manager == null ||
      change.before.description?.featureLevel !== change.after.description?.featureLevel);
  return isVolumeRemoved || isManagerUpgraded ? servicesWithVolumes(view) : [];
}

function* servicesWithVolumes(view: View): Iterable<string> {
  for (const { id } of view.table("services").by("mounts-volumes", "yes")) yield id;
}

function createRow(
  { name, labels }: VolumeDeclaration,
  { id: serviceId, specVersion }: Service,
  nodeId: string | undefined,
  view: View,
  random: Random,
): Action {
  const location =
    nodeId === undefined
      ? ({ state: "locating" } as const)
      : ({ state: "adopting", nodeId, nodeName: nodeName(view, nodeId) } as const);
  const labelSource = { serviceId, specVersion };
  const fields = { id: random.id(), name, labels, labelSource, copyId: random.id() };
  return insertRow("volumes", newManagedVolume({ ...fields, ...location }));
}

/**
 * Returns a function that finds the node on which the service's tasks have used a volume. It
 * returns undefined if they have used none or several, because the nodes must then be asked.
 */
function createDataNodeLookup(service: Service, view: View): (name: string) => string | undefined {
  let nodesByName: Map<string, Set<string>> | null = null;
  const build = () => {
    const found = new Map<string, Set<string>>();
    const { container } = service.spec.task;
    const tasks = [...view.table("tasks").by("service", service.id)];
    const slots = tasks.filter(({ desired }) => !isTerminal(desired)).map(({ slot }) => slot);
    for (const slot of new Set(slots.length === 0 ? [1] : slots)) {
      const data = dataLocation(service, slot, view);
      if (data === null || view.table("nodes").get(data.nodeId) === undefined) continue;
      const mounts = container.mounts.filter(({ source }) => data.volumes.includes(source ?? ""));
      for (const { name } of mountedVolumes({ mounts }, templateTask(service, slot))) {
        found.set(name, (found.get(name) ?? new Set<string>()).add(data.nodeId));
      }
    }
    return found;
  };
  return (name) => {
    nodesByName ??= build();
    const nodeIds = [...(nodesByName.get(name) ?? [])];
    return nodeIds.length === 1 ? nodeIds[0] : undefined;
  };
}

/**
 * The newest spec with labels decides. A service that mounts the volume without labels changes
 * them only if it supplied them before.
 */
function updateLabels(
  volume: ManagedVolume,
  { labels }: VolumeDeclaration,
  { id: serviceId, specVersion }: Service,
): Action | null {
  const source = volume.labelSource;
  if (specVersion <= (source?.specVersion ?? 0)) return null;
  if (!hasManagedLabel(labels) && source?.serviceId !== serviceId) return null;
  if (isDeepEqual(labels, volume.labels) && source?.serviceId === serviceId) return null;
  return updateRow("volumes", volume, { labels, labelSource: { serviceId, specVersion } });
}
