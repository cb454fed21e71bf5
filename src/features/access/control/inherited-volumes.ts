/** Lets a project keep the anonymous volumes of its own tasks, whose names do not begin with its stack. */

import { findVolume } from "../../../manager/common/task-volumes.ts";
import {
  anonymousVolumeName,
  formatImageVolume,
  imageVolumePrefix,
  isImageVolume,
  parseImageVolume,
} from "../../../model/image-volumes.ts";
import type { Mount } from "../../../model/task.ts";
import { taskContainerId } from "../../../model/task-container-id.ts";
import type { RuleContext } from "./rule.ts";

/** Returns the name by which the rights to a mount's volume are decided. */
export function toCheckedSource(mount: Mount, { view, stack, name }: RuleContext): string {
  const source = mount.source ?? "";
  if (!isImageVolume(mount)) return source;
  const { base, inherited } = parseImageVolume(source, `${stack}_${imageVolumePrefix}.inherited`);
  if (inherited.size === 0) return source;
  const services = [...view.table("services").by("stack", stack)];
  const mounted = services
    .flatMap(({ spec }) => spec.task.container.mounts.filter(isImageVolume))
    .flatMap((one) => [...parseImageVolume(one.source ?? "", "").inherited.values()]);
  const id = services.find(({ spec }) => spec.name === name)?.id ?? "";
  // An image can end the path with a slash.
  const anonymous = [...view.table("tasks").by("service", id)].flatMap((task) =>
    ["", "/"].map((end) => anonymousVolumeName(taskContainerId(task.id), mount.target + end)),
  );
  const own = new Set([...mounted, ...anonymous]);
  const isOwn = [...inherited.values()].every(
    (volume) => own.has(volume) || findVolume(view, volume)?.stack === stack,
  );
  return isOwn ? formatImageVolume({ base, inherited: new Map() }, false) : source;
}
