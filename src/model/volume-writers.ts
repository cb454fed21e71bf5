/** The label `shoal.volume.writers`, which allows only one container at a time to write to a volume. */

import { isExclusive } from "./exclusive.ts";
import type { TemplateTask } from "./expand.ts";
import type { ServiceSpec } from "./service.ts";
import type { Labels } from "./stored.ts";
import type { ContainerSpec, Mount, Task } from "./task.ts";
import { writableExternalMounts } from "./task-volumes.ts";
import { declaredWriters, stableName } from "./volume-declarations.ts";
import { describeData } from "./written-data.ts";

export const readOnlyAdvice = "mount the volume read-only";
export const manyWritersAdvice = "give the volume the label shoal.volume.writers=many";
export const sharingAdvice: string = `${readOnlyAdvice}, or ${manyWritersAdvice}`;

/** `data` is the name of a volume or a path of the host, and `database` the name of the server. */
export function describeDatabase(data: string, database: string): string {
  return `${describeData(data)} holds a database (${database}), which allows one writer`;
}

export type WrittenMount = Mount & { readonly source: string };

/**
 * Decides from the label sets that apply to a volume. An explicit `one` always holds. Otherwise, an
 * exclusive writer implies it, unless the volume allows `many`.
 */
export function hasOneWriter(labelSets: readonly Labels[], hasExclusiveWriter: boolean): boolean {
  const declared = labelSets.map(declaredWriters);
  return declared.includes("one") || (hasExclusiveWriter && !declared.includes("many"));
}

export function declaresOneWriter({ mounts }: Pick<ContainerSpec, "mounts">): boolean {
  return mounts.some(({ volume }) => volume !== null && declaredWriters(volume.labels) === "one");
}

/** Returns the writable mounts of named volumes. */
export function writtenMounts({ mounts }: Pick<ContainerSpec, "mounts">): readonly WrittenMount[] {
  return mounts.filter(
    (mount): mount is WrittenMount => mount.kind === "volume" && !mount.readOnly && !!mount.source,
  );
}

/** Stands for the templates that name shared storage with one writer, which no row describes. */
export const templateSourceKey = "{{";

/** Returns the names of the volumes that a service writes to. Templates are not expanded. */
export function writtenSources({ task, labels }: ServiceSpec): readonly string[] {
  const mounts = writtenMounts(task.container);
  const isSoleTemplate = (mount: WrittenMount) =>
    mount.source.includes("{{") &&
    writableExternalMounts({ mounts: [mount] }).length > 0 &&
    hasOneWriter([mount.volume?.labels ?? {}], isExclusive(labels));
  const sources = mounts.map(({ source }) => source);
  return [...new Set(mounts.some(isSoleTemplate) ? [...sources, templateSourceKey] : sources)];
}

/** Returns the names of the volumes that a task writes to, unless they depend on its node or ID. */
export function writtenVolumeNames(task: TemplateTask & Pick<Task, "spec">): readonly string[] {
  if (task.spec.container.mounts.length === 0) return [];
  const names = writtenMounts(task.spec.container).map(({ source }) => stableName(source, task));
  return [...new Set(names.flatMap((name) => name ?? []))];
}
