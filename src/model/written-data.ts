/** Names the data that a task writes and that outlives it: named volumes, and paths of the host. */
import type { TemplateTask } from "./expand.ts";
import type { ContainerSpec, Mount } from "./task.ts";
import { stableName } from "./volume-declarations.ts";

/** Files often mount these without `:ro`, but no application keeps its data there. */
const systemPath =
  /^\/(dev|proc|sys|run|var\/run|usr\/share\/zoneinfo)(\/|$)|^\/(tmp|etc\/(localtime|timezone|machine-id))?$|\.sock(et)?$/;

/** Returns the name of a volume, an absolute path, or null if the mount keeps no data. */
export function findWrittenData(mount: Mount, slot: TemplateTask): string | null {
  const { kind, source, readOnly } = mount;
  if (readOnly || !source || (kind !== "volume" && kind !== "bind")) return null;
  const name = stableName(source, slot);
  if (name === null || kind === "volume") return name;
  return toDataPath(name);
}

/** Returns a path of the host in its shortest form, or null if it belongs to the system. */
export function toDataPath(source: string): string | null {
  const path = `/${source.split("/").filter(Boolean).join("/")}`;
  return systemPath.test(path) ? null : path;
}

export function listWrittenData(
  { mounts }: Pick<ContainerSpec, "mounts">,
  slot: TemplateTask,
): readonly string[] {
  if (mounts.length === 0) return [];
  return [...new Set(mounts.flatMap((mount) => findWrittenData(mount, slot) ?? []))];
}

export function isHostPath(data: string): boolean {
  return data.startsWith("/");
}

export function describeData(data: string): string {
  return `${isHostPath(data) ? "host path" : "volume"} ${data}`;
}
