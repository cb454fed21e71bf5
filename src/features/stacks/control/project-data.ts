/** Guards the data that a service would no longer see after the mounts of its project have changed. */
import { failure } from "../../../lib/errors.ts";
import { nodeName } from "../../../manager/common/lookup.ts";
import { findVolume } from "../../../manager/common/task-volumes.ts";
import { hasProjectFiles } from "../../../model/image-mounts.ts";
import type { Service, ServiceSpec } from "../../../model/service.ts";
import type { Mount } from "../../../model/task.ts";
import type { View } from "../../../store/types.ts";
import { findListedCopies } from "../../volumes/control/node-lists.ts";

/** Throws if a new volume of a project would take the place of a node's directory that tasks have written. */
export function refuseEmptyStart(view: View, before: Service, after: ServiceSpec): void {
  for (const next of after.task.container.mounts) {
    const old = findWrittenMount(before.spec, next.target);
    if (old?.kind !== "bind" || !hasProjectFiles(next) || !isNewVolume(view, next)) continue;
    const writer = [...view.table("tasks").by("service", before.id)].find(
      ({ runningAt, spec }) =>
        runningAt != null && spec.container.mounts.some(({ source }) => source === old.source),
    );
    if (writer?.nodeId == null) continue;
    throw failure(
      "failed-precondition",
      `service ${after.name} would start with an empty ${next.target}: its data is in ${old.source} on node ${nodeName(view, writer.nodeId)}, but the project keeps it in the new volume ${next.source}; on that node, run "docker volume create --label shoal.volume=follow ${next.source}", stop the service, copy the data that it needs into the volume, and deploy again`,
    );
  }
}

/** Returns the paths at which the tasks of a project find other data than before. */
export function findHiddenData(view: View, before: Service, after: ServiceSpec): readonly string[] {
  return after.task.container.mounts.flatMap((next) => {
    const isNew = hasProjectFiles(next) && isNewVolume(view, next);
    const old = findWrittenMount(before.spec, next.target);
    if (old !== undefined) {
      const isSame = old.kind === next.kind && old.source === next.source;
      if (isSame || !isProjectChange(old, next)) return [];
      // An existing volume means that an operator has already migrated the data.
      if (old.kind === "bind" && hasProjectFiles(next) && !isNew) return [];
      return `at ${next.target}, the new tasks get ${describe(next, isNew)} instead of the data of ${describe(old)}, which is kept`;
    }
    const { mounts } = before.spec.task.container;
    if (!hasProjectFiles(next) || mounts.some(({ target }) => target === next.target)) return [];
    const outer = mounts
      .filter((mount) => isWritten(mount) && next.target.startsWith(`${mount.target}/`))
      .sort((a, b) => b.target.length - a.target.length)[0];
    if (outer === undefined) return [];
    return `at ${next.target}, ${describe(next, isNew)} hides what the tasks have written there in ${describe(outer)}, which is kept`;
  });
}

/** Returns the written folders of a project that the tasks no longer mount. */
export function findUnmountedData(before: Service, after: ServiceSpec): readonly string[] {
  const { mounts } = after.task.container;
  return before.spec.task.container.mounts.flatMap((old) =>
    hasProjectFiles(old) && !old.readOnly && !mounts.some(({ target }) => target === old.target)
      ? `at ${old.target}, the new tasks no longer get the data of volume ${old.source}, which is kept`
      : [],
  );
}

/** Only a project has these volumes, and host paths that are created. */
export function isProjectChange(old: Mount, next: Mount): boolean {
  return [old, next].some((mount) => hasProjectFiles(mount) || mount.createSource);
}

function findWrittenMount({ task }: ServiceSpec, target: string): Mount | undefined {
  const trim = (path: string) => path.replace(/\/+$/, "");
  return task.container.mounts.find((mount) => isWritten(mount) && trim(mount.target) === target);
}

function isWritten({ kind, source, readOnly }: Mount): boolean {
  return !readOnly && source !== null && (kind === "bind" || kind === "volume");
}

function isNewVolume(view: View, { source }: Mount): boolean {
  const name = source ?? "";
  return findVolume(view, name) === undefined && findListedCopies(view, name).length === 0;
}

function describe(mount: Mount, isNew = false): string {
  if (mount.kind === "bind") return `the node's ${mount.source}`;
  if (mount.kind !== "volume") return mount.kind === "image" ? "read-only files" : "a tmpfs";
  return mount.source === null
    ? "an anonymous volume"
    : `${isNew ? "the new " : ""}volume ${mount.source}`;
}
