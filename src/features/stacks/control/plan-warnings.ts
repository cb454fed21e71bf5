/** Finds the consequences of a deployment that its changed fields do not make obvious. */

import { nodeName } from "../../../manager/common/lookup.ts";
import { connectionPoolWarnings } from "../../../manager/common/proxies.ts";
import { findVolume } from "../../../manager/common/task-volumes.ts";
import { slotHasOneWriter } from "../../../manager/common/writers.ts";
import { findChangedPaths } from "../../../model/changed-paths.ts";
import { hasProjectFiles } from "../../../model/image-mounts.ts";
import { readLabel, shoalLabels } from "../../../model/labels.ts";
import type { NetworkSpec } from "../../../model/network.ts";
import { readScalePolicy } from "../../../model/scale-policy.ts";
import type { Service } from "../../../model/service.ts";
import type { Task } from "../../../model/task.ts";
import { isTerminal } from "../../../model/task-state.ts";
import { mountedVolumes, readCopySource } from "../../../model/volume-declarations.ts";
import { writtenMounts } from "../../../model/volume-writers.ts";
import type { View } from "../../../store/types.ts";
import { getStack } from "../../access/model/user.ts";
import { policyWarnings } from "../../policy/control/refused-clients.ts";
import { findListedCopies } from "../../volumes/control/node-lists.ts";
import type { PlanWarningJson } from "../model/stack-plan.ts";
import { isProjectChange } from "./project-data.ts";
import { listServiceRevisions } from "./service-revisions.ts";
import { listStackRevisions } from "./stack-revisions.ts";

/** Reports a tag that now refers to a different image than the one that the service runs. */
export function findMovedTag(before: Service, after: Service): readonly PlanWarningJson[] {
  const [oldTag, oldDigest] = before.spec.task.container.image.split("@");
  const [newTag, newDigest] = after.spec.task.container.image.split("@");
  if (oldTag !== newTag || !oldDigest || !newDigest || oldDigest === newDigest) return [];
  // An image that is built from source has no tag.
  if (!/:[^/]*$/.test(newTag ?? "")) return [];
  const Message = `the tag ${newTag} has moved from ${oldDigest} to ${newDigest}`;
  return [{ Kind: "image-moved", Message }];
}

/** Reports a number of replicas that no deployment has set, and that this one would undo. */
export function findUndoneScaling(
  view: View,
  before: Service,
  after: Service,
): readonly PlanWarningJson[] {
  const { mode, name, labels } = before.spec;
  const next = after.spec.mode;
  if (mode.kind !== "replicated" || next.kind !== "replicated") return [];
  if (mode.replicas === next.replicas || readScalePolicy(after.spec) !== null) return [];
  if (readScalePolicy(before.spec) !== null) {
    const Message = `the service was autoscaled to ${mode.replicas} replicas; this deployment removes the label shoal.scale and sets ${next.replicas}`;
    return [{ Kind: "replicas", Message }];
  }
  const stackRevision = listStackRevisions(view, getStack(labels) ?? "").findLast(
    ({ services }) => services !== null,
  );
  const deployed =
    stackRevision?.services?.find((spec) => spec.name === name) ??
    listServiceRevisions(view, before.id).at(-1)?.spec;
  if (deployed?.mode.kind !== "replicated") return [];
  if (mode.replicas === deployed.mode.replicas) return [];
  const Message = `the service was scaled by hand from ${deployed.mode.replicas} to ${mode.replicas} replicas; this deployment undoes that and sets ${next.replicas}`;
  return [{ Kind: "replicas", Message }];
}

/** Reports a path at which the new tasks find other data, or none, instead of a named volume. */
export function findReplacedVolumes(
  view: View,
  before: Service,
  after: Service,
): readonly PlanWarningJson[] {
  const { mounts } = after.spec.task.container;
  return writtenMounts(before.spec.task.container).flatMap((old) => {
    const { source, target } = old;
    if (mounts.some((mount) => mount.source === source && mount.target === target)) return [];
    const next = mounts.find((mount) => mount.target === target);
    // A deployment reports these too, so they are among the warnings of the whole plan.
    if (hasProjectFiles(old) || (next !== undefined && isProjectChange(old, next))) return [];
    const name = next?.kind === "volume" ? next.source : null;
    const isNew =
      name !== null &&
      !name.includes("{{") &&
      readCopySource(next?.volume?.labels ?? {}) === null &&
      !findVolume(view, name) &&
      findListedCopies(view, name).length === 0;
    const found =
      next === undefined
        ? "no volume"
        : name === null
          ? "another mount"
          : `${isNew ? "the new, empty " : ""}volume ${name}`;
    const Message = `at ${target}, the new tasks get ${found} instead of the data of volume ${source}`;
    return [{ Kind: "data", Message } as const];
  });
}

/**
 * Reports the data of a stopped task that no task will use. `after` contains the rehearsed
 * placement, and `successor` is the slot's new task there.
 */
export function findAbandonedData(
  before: View,
  after: View,
  task: Task,
  successor: Task | undefined,
): readonly PlanWarningJson[] {
  const { nodeId, spec } = task;
  if (nodeId === null || spec.container.mounts.length === 0) return [];
  const node = nodeName(before, nodeId);
  const warn = (Message: string) => [{ Kind: "data", Message } as const];
  const anonymous = spec.container.mounts
    .filter(({ kind, source }) => kind === "volume" && source === null && successor !== undefined)
    .flatMap(({ target }) =>
      warn(`the new tasks do not get the data of the anonymous volume at ${target}`),
    );
  const named = listVolumeNames(task).flatMap((name): PlanWarningJson[] => {
    const volume = findVolume(after, name);
    if (volume !== undefined) {
      if (volume.nodeId === null || volume.nodeId === findVolume(before, name)?.nodeId) return [];
      if (volume.nodeId === nodeId) return [];
      const Message = `the managed volume ${name} moves with its data from node ${node} to node ${volume.nodeName}`;
      return [{ Kind: "other", Message } as const];
    }
    if (successor !== undefined && listVolumeNames(successor).includes(name)) {
      if (successor.nodeId === null || successor.nodeId === nodeId) return [];
      return warn(
        `the data of volume ${name} is left behind on node ${node}, because its task moves to node ${nodeName(after, successor.nodeId)}`,
      );
    }
    if (listVolumesInUse(after, nodeId).has(name)) return [];
    return warn(
      `the data of volume ${name} is left behind on node ${node}, where no task will use it`,
    );
  });
  const hostPaths = spec.container.mounts.flatMap(({ kind, source, readOnly }) => {
    const { nodeId: nextId = null, spec: next = null } = successor ?? {};
    const isCreated = next?.container.mounts.some(
      (one) => one.source === source && one.createSource,
    );
    if (kind !== "bind" || readOnly || !isCreated || nextId === null || nextId === nodeId)
      return [];
    return warn(
      `the data in ${source} is left behind on node ${node}, because its task moves to node ${nodeName(after, nextId)}`,
    );
  });
  return [...anonymous, ...named, ...hostPaths];
}

function listVolumeNames(task: Task): readonly string[] {
  return mountedVolumes(task.spec.container, task).map(({ name }) => name);
}

/** The result is cached, because every removed task of a node needs it. */
const volumesInUse = new WeakMap<View, Map<string, ReadonlySet<string>>>();

function listVolumesInUse(view: View, nodeId: string): ReadonlySet<string> {
  const byNode = volumesInUse.get(view) ?? new Map<string, ReadonlySet<string>>();
  volumesInUse.set(view, byNode);
  const names =
    byNode.get(nodeId) ??
    new Set(
      [...view.table("tasks").by("node", nodeId)]
        .filter(({ desired }) => !isTerminal(desired))
        .flatMap(listVolumeNames),
    );
  byNode.set(nodeId, names);
  return names;
}

/** Reports settings of an existing network that a deployment does not apply, as in Docker. */
export function findIgnoredNetworkChanges(existing: NetworkSpec, desired: NetworkSpec): string[] {
  // A file that leaves an address to the allocator accepts the one that the network has.
  const addresses: Readonly<Record<string, string | null | undefined>> = {
    subnet: desired.subnet,
    gateway: desired.gateway,
    "ipv6.subnet": desired.ipv6?.subnet,
    "ipv6.gateway": desired.ipv6?.gateway,
  };
  const paths = findChangedPaths(existing, desired).filter((path) => addresses[path] !== null);
  if (paths.length === 0) return [];
  return [
    `network ${existing.name} already exists with different settings (${paths.join(", ")}) and is not changed; remove it first to apply them`,
  ];
}

/** Returns the warnings about the traffic to a service. `after` contains the written service. */
export function findTrafficWarnings(before: View, after: View, id: string): readonly string[] {
  const spec = after.table("services").get(id)?.spec;
  if (spec === undefined) return [];
  return [...policyWarnings(spec, before, after), ...connectionPoolWarnings(after, spec)];
}

export function describeReleaseSteps(
  view: View,
  before: Service | null,
  after: Service,
): PlanWarningJson[] {
  if (after.release?.nextStep !== 0 || after.release === before?.release) return [];
  const count = readLabel(shoalLabels.preStart, after.spec.labels)?.length;
  const subject = count === 1 ? "1 release step runs" : `${count} release steps run`;
  const downtime =
    before !== null && slotHasOneWriter(after, 1, view)
      ? "; the service is down meanwhile, because its volume allows one writer"
      : "";
  return [{ Kind: "job", Message: `${subject} first${downtime}` }];
}
