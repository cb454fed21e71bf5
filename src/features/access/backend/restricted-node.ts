/** Restricts a user's view of the objects that belong to this node instead of the swarm. */

import type { Backend } from "../../../backend/backend.ts";
import type { NodeBackend } from "../../../backend/nodes.ts";
import type { SystemBackend } from "../../../backend/system.ts";
import type { VolumeBackend } from "../../../backend/volumes.ts";
import { ShoalError } from "../../../lib/errors.ts";
import { ownLabelWarnings } from "../../../manager/label-warnings.ts";
import type { Container } from "../../../model/container.ts";
import type { EngineEvent } from "../../../model/event.ts";
import { withoutCauses } from "../../../model/node-conditions.ts";
import type { Labels } from "../../../model/stored.ts";
import type { Volume } from "../../../model/volume.ts";
import type { View } from "../../../store/types.ts";
import { getVolumeOwner } from "../../volumes/model/volume-owner.ts";
import { checkNewVolume } from "../control/check.ts";
import { redactVolumeEvent } from "../control/redact.ts";
import { restrictView } from "../control/visibility.ts";
import { isLimitedEvent, toLimitedContainer } from "../model/limited-views.ts";
import {
  checkVolumeRemoval,
  deny,
  hasRole,
  isShared,
  notFoundError,
  ownsLabels,
  ownsStack,
  type UserSpec,
} from "../model/user.ts";

export function restrictNodeObjects(
  { containers, volumes, system }: Backend,
  user: UserSpec,
  view: () => View,
): Pick<Backend, "containers" | "volumes" | "system"> {
  const listContainers = async (): Promise<readonly Container[]> => {
    const all = await containers.list();
    const own = all.filter(({ labels }) => isOwnContainer(user, view(), labels));
    return hasRole(user, "operator") ? own : own.map(toLimitedContainer);
  };
  return {
    containers: {
      ...containers,
      list: listContainers,
      async get(reference) {
        const found = (await listContainers()).find(
          ({ id, name }) => name === reference.replace(/^\//, "") || id.startsWith(reference),
        );
        if (found !== undefined) return found;
        throw notFoundError(user, `No such container: ${reference}`, false);
      },
    },
    volumes: restrictVolumes(volumes, user, view),
    system: restrictSystem(system, user, view),
  };
}

/** The cause of a node's condition can name a container or a volume of any stack. */
export function hideCauses(nodes: NodeBackend): NodeBackend {
  return {
    ...nodes,
    list: async () => (await nodes.list()).map(withoutCauses),
    get: async (reference) => withoutCauses(await nodes.get(reference)),
  };
}

/** The worker sets these labels after the spec's own, so a user cannot forge them. */
function isOwnContainer(user: UserSpec, view: View, labels: Labels): boolean {
  const visible = restrictView(view, user);
  const serviceId = labels["com.docker.swarm.service.id"];
  if (serviceId === undefined) return false;
  if (view.table("services").get(serviceId) !== undefined) {
    return visible.table("services").get(serviceId) !== undefined;
  }
  const taskId = labels["com.docker.swarm.task.id"] ?? "";
  return visible.table("tasks").get(taskId) !== undefined || ownsLabels(user, labels);
}

function restrictVolumes(volumes: VolumeBackend, user: UserSpec, view: () => View): VolumeBackend {
  const isOwn = (volume: Volume) => ownsStack(user, getVolumeOwner(volume));
  const isVisible = (volume: Volume) => isOwn(volume) || isShared(user, "volume", volume.name);
  // The options of a network file system can contain a password.
  const present = (volume: Volume) =>
    hasRole(user, "operator") && isOwn(volume) ? volume : { ...volume, options: {} };
  const find = (name: string) =>
    volumes.get(name).catch((error: unknown) => {
      if (error instanceof ShoalError && error.code === "not-found") return null;
      throw error;
    });
  const get = async (name: string) => {
    const volume = await find(name);
    if (volume !== null && isVisible(volume)) return present(volume);
    throw notFoundError(user, `get ${name}: no such volume`, volume !== null);
  };
  return {
    listFromPlugins: async () => ({ volumes: [], warnings: [] }),
    prune: () => Promise.reject(deny(user, "role admin", "prune volumes")),
    diskUsageBytes: (volume) => volumes.diskUsageBytes(volume),
    list: async () => (await volumes.list()).filter(isVisible).map(present),
    get,
    async create(driver, spec) {
      checkNewVolume(user, view(), driver, spec);
      const volume = await volumes.create(driver, spec);
      if (isVisible(volume)) return present(volume);
      throw deny(user, "stack", `create volume ${spec.name}: it exists outside the user's stacks`);
    },
    async remove(name, force) {
      if (force && (await find(name)) === null) return;
      checkVolumeRemoval(user, getVolumeOwner(await get(name)));
      await volumes.remove(name, force);
    },
  };
}

/** Warnings name the objects of all stacks, so users receive only those about their services' labels. */
function restrictSystem(system: SystemBackend, user: UserSpec, view: () => View): SystemBackend {
  const isVisible = (event: EngineEvent): boolean => {
    if (event.type === "container") {
      return isLimitedEvent(event) && isOwnContainer(user, view(), event.attributes);
    }
    const isForViewers = isLimitedEvent(event) || event.type === "volume";
    if (event.scope !== "swarm" || !(isForViewers || hasRole(user, "operator"))) return false;
    return event.type === "node" || ownsLabels(user, event.ownerLabels ?? {});
  };
  return {
    diskUsage: () => Promise.reject(deny(user, "role admin", "read the disk usage")),
    info: async () => ({
      ...(await system.info()),
      proxies: { httpProxy: "", httpsProxy: "", noProxy: "" },
      warnings: [],
    }),
    swarm() {
      const swarm = system.swarm();
      return {
        state: swarm.state,
        nodeId: swarm.nodeId,
        nodeAddress: swarm.nodeAddress,
        error: swarm.error,
        controlAvailable: swarm.controlAvailable,
        managers: swarm.managers,
        nodeCount: swarm.nodeCount,
        managerCount: swarm.managerCount,
        cluster: null,
        warnings: hasRole(user, "operator")
          ? ownLabelWarnings(view(), (labels) => ownsLabels(user, labels))
          : [],
      };
    },
    async *events(query) {
      for await (const event of system.events(query)) {
        if (isVisible(event)) yield redactVolumeEvent(event);
      }
    },
  };
}
