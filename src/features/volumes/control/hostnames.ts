/** Records the host names under which a project's tasks write a volume, so that they outlive the service. */
import type { Service } from "../../../model/service.ts";
import { isGeneratedHostname } from "../../../model/task-hostname.ts";
import { writtenMounts } from "../../../model/volume-writers.ts";
import type { ManagedVolume } from "../model/managed-volume.ts";

const recordedPathsMax = 8;

/** Returns the field with the service's host name, or null if it has none to add. */
export function addHostname(
  { name, hostnames = {} }: Pick<ManagedVolume, "name" | "hostnames">,
  { spec: { task } }: Service,
): Pick<ManagedVolume, "hostnames"> | null {
  const { hostname } = task.container;
  if (hostname === null || !isGeneratedHostname(hostname)) return null;
  const mount = writtenMounts(task.container).find(
    ({ source }) => source.replaceAll("{{.Task.Slot}}", "1") === name,
  );
  if (mount === undefined || Object.hasOwn(hostnames, mount.target)) return null;
  if (Object.keys(hostnames).length >= recordedPathsMax) return null;
  return { hostnames: { ...hostnames, [mount.target]: hostname } };
}
