/** Chooses the managed volumes for the `VOLUME` paths of a service's image. */

import { cleanPath } from "../../../../lib/clean-path.ts";
import { stackExpires } from "../../../../manager/common/expiring-stacks.ts";
import { usesCanaryLabels } from "../../../../model/canary.ts";
import { hasProjectFiles } from "../../../../model/image-mounts.ts";
import {
  anonymousVolumeName,
  type DeclaredVolume,
  findMountAt,
  formatImageVolume,
  imageVolumePrefix,
  isImageVolume,
  isScratchPath,
  parseImageVolume,
} from "../../../../model/image-volumes.ts";
import { labelText, readLabel, shoalLabels } from "../../../../model/labels.ts";
import { isSticky } from "../../../../model/placement-labels.ts";
import { readScalePolicy } from "../../../../model/scale-policy.ts";
import type { Service, ServiceSpec } from "../../../../model/service.ts";
import { inheritedSlotsMax, type SlotNames } from "../../../../model/slot-template.ts";
import type { Mount } from "../../../../model/task.ts";
import { describeVolumes } from "../../../../model/task-volumes.ts";
import { stackLabel } from "../../../access/model/user.ts";
import { managedVolumesMax } from "../../../volumes/control/limits.ts";
import type { LossJson } from "../../model/loss.ts";
import { nameAfterPath } from "../../model/path-names.ts";
import type { Findings } from "../deployment-steps.ts";
import { createLoss } from "../losses/change.ts";
import { listRunningTasks, type ProjectState } from "./context.ts";

export interface KeptVolumes extends Findings {
  readonly mounts: readonly Mount[];
}

export interface VolumeOwner {
  readonly spec: ServiceSpec;
  readonly stored: Service | undefined;
  /** The service that this one replaces under another name. */
  readonly predecessor: Service | undefined;
  /** The names that the image volumes of other services begin with. It receives the new ones. */
  readonly takenBases: Set<string>;
}

const mountAdvice = "to keep its data, mount a named volume there";

/** Returns the paths of the image that hold data and that the file does not mount, or null if they are unknown. */
export function listUncoveredVolumes(
  { images }: ProjectState,
  { task: { container } }: ServiceSpec,
): readonly DeclaredVolume[] | null {
  const declared = images.get(container.image);
  if (typeof declared !== "object") return null;
  return declared.filter(
    (volume) =>
      !isScratchPath(volume.path) &&
      findMountAt(container.mounts, volume.path) === undefined &&
      declared.find(({ path }) => cleanPath(path) === cleanPath(volume.path)) === volume,
  );
}

export function chooseVolumes(state: ProjectState, owner: VolumeOwner): KeptVolumes {
  const { spec, stored, predecessor } = owner;
  const { image, mounts: own } = spec.task.container;
  const earlier = ((stored ?? predecessor)?.spec.task.container.mounts ?? []).filter(
    (mount) => isImageVolume(mount) && findMountAt(own, mount.target) === undefined,
  );
  const found = state.images.get(image);
  // What the service has stays, unless the image is known to have no such path any longer.
  const declared =
    listUncoveredVolumes(state, spec) ??
    earlier.map(({ target }) => ({ path: target, content: "none" }) as const);
  const mounts: Mount[] = [];
  const losses: LossJson[] = [];
  const warnings = typeof found === "string" ? [describeUnreadImage(image, found)] : [];
  for (const volume of declared) {
    const target = cleanPath(volume.path);
    const source = findMountAt(earlier, target)?.source ?? null;
    const obstacle = findObstacle(spec) ?? (source ? null : findNewObstacle(state, spec, volume));
    if (obstacle !== null) {
      warnings.push(`the image's VOLUME ${target} is new for each task, because ${obstacle}`);
      continue;
    }
    const names = chooseNames(state, owner, volume.path, source, losses);
    const mount = toMount(state.stack, spec, target, formatImageVolume(names, isShared(spec)));
    const name = describeVolumes([formatImageVolume(names, true)], 1);
    mounts.push(mount);
    if (source === null) warnings.push(...describeHiddenVolume(own, target, name));
    else if (stored === undefined) {
      warnings.push(`at ${target}, it takes over ${name} from service ${predecessor?.spec.name}`);
    } else if (volume.content !== "none" && stored.spec.task.container.image !== image) {
      warnings.push(
        `${name} keeps its content, so the tasks do not see the new image's files in ${target}; to get them, remove that VOLUME from the image`,
      );
    }
  }
  return { mounts, warnings, losses };
}

function describeUnreadImage(image: string, reason: string): string {
  const name = image.split("@")[0];
  return `the configuration of image ${name} could not be read (${reason}), so a VOLUME in it that has no volume yet is new for each task; ${mountAdvice}`;
}

/** Returns why the service cannot have a managed volume, with the remedy. */
function findObstacle({ mode, labels }: ServiceSpec): string | null {
  if (mode.kind === "global" || mode.kind === "global-job") {
    return `the service is global; ${mountAdvice}`;
  }
  if (mode.kind === "replicated-job" && mode.totalCompletions > 1) {
    return `the job has several tasks; ${mountAdvice}`;
  }
  const advice = "to keep its data, remove the canary labels";
  return usesCanaryLabels(labels) ? `canaries cannot write to a volume; ${advice}` : null;
}

function findNewObstacle(
  { view }: ProjectState,
  spec: ServiceSpec,
  { content }: DeclaredVolume,
): string | null {
  if (content === "code") {
    return "it holds the image's own files, which a kept volume would hide after an update; mount a named volume on each folder in it that has data";
  }
  const isFull = view.table("volumes").size + countReplicas(spec) > managedVolumesMax;
  return isFull ? `the swarm can manage only ${managedVolumesMax} volumes` : null;
}

function chooseNames(
  state: ProjectState,
  { spec, stored, predecessor, takenBases }: VolumeOwner,
  path: string,
  source: string | null,
  losses: LossJson[],
): SlotNames {
  const { stack, view } = state;
  const key = `${spec.name.slice(stack.length + 1)}${cleanPath(path)}`;
  const wanted = `${stack}_${nameAfterPath(imageVolumePrefix, key)}`;
  let base = wanted;
  // A renamed service keeps the volumes that were named after it.
  for (let number = 2; takenBases.has(base); number++) base = `${wanted}.${number}`;
  if (source !== null) return parseImageVolume(source, base);
  takenBases.add(base);
  const tasks = listRunningTasks(view, stored ?? predecessor).filter(({ spec: { container } }) => {
    const declared = state.images.get(container.image);
    const isDeclared = typeof declared !== "object" || declared.some((one) => one.path === path);
    return isDeclared && findMountAt(container.mounts, path) === undefined;
  });
  // The anonymous volume of a removed service ends with its container, and a stack that expires
  // writes only to the volumes that it has created under a name.
  const canInherit = stored !== undefined && !stackExpires(view, stack);
  const kept = canInherit ? tasks.slice(0, isShared(spec) ? 1 : inheritedSlotsMax) : [];
  const [lost] = tasks.slice(kept.length);
  if (lost !== undefined) {
    const message = `what the running tasks have written to the image's VOLUME ${cleanPath(path)} is not carried over to the new volume`;
    const remedy =
      stored === undefined && !stackExpires(view, stack)
        ? `to keep it, first deploy another change of service ${lost.serviceName}, and rename it afterward`
        : "to keep it, copy it out of the containers first";
    losses.push(createLoss("data", spec.name, `image:${path}`, message, remedy));
  }
  const inherited = kept.map(
    ({ slot, containerId }) =>
      [isShared(spec) ? 1 : slot, anonymousVolumeName(containerId, path)] as const,
  );
  return { base, inherited: new Map(inherited) };
}

/** The runs of a job, and the release steps of a single replica, use one volume. */
function isShared(spec: ServiceSpec): boolean {
  const hasSteps = readLabel(shoalLabels.preStart, spec.labels) !== null;
  return spec.mode.kind === "replicated-job" || (hasSteps && countReplicas(spec) <= 1);
}

function countReplicas(spec: ServiceSpec): number {
  return readScalePolicy(spec)?.max ?? (spec.mode.kind === "replicated" ? spec.mode.replicas : 1);
}

function toMount(stack: string, spec: ServiceSpec, target: string, source: string): Mount {
  const isPinned = ({ volume }: Mount) =>
    labelText(shoalLabels.volume, volume?.labels ?? {}) === "pinned";
  const mode = isSticky(spec) || spec.task.container.mounts.some(isPinned) ? "pinned" : "follow";
  const labels = { [stackLabel]: stack, [shoalLabels.volume.key]: mode };
  return {
    kind: "volume",
    source,
    target,
    readOnly: false,
    propagation: null,
    sizeBytes: null,
    mode: null,
    createSource: false,
    nonRecursive: false,
    volume: { noCopy: false, subpath: "", labels, driver: null },
  };
}

/** A user who mounts a volume above the image's expects the data in it, and in its backups. */
function describeHiddenVolume(own: readonly Mount[], target: string, name: string): string[] {
  const [outer] = own
    .filter((mount) => target.startsWith(`${cleanPath(mount.target)}/`))
    .sort((a, b) => b.target.length - a.target.length);
  if (!outer?.source || outer.readOnly || outer.kind === "image") return [];
  const place = outer.kind === "bind" ? outer.source : `volume ${outer.source}`;
  const mount = hasProjectFiles(outer) || outer.kind === "bind" ? "a folder" : "that volume";
  return [
    `the data in ${target} goes to ${name} and not to ${place}, because the image declares a VOLUME there; mount ${mount} on exactly ${target} instead`,
  ];
}
