/** Keeps the image volumes and the host name of a project's service through a rollback. */

import { usesCanaryLabels } from "../../model/canary.ts";
import { readOwnNames } from "../../model/etc-entries.ts";
import { findMountAt, isImageVolume } from "../../model/image-volumes.ts";
import type { Service, ServiceSpec } from "../../model/service.ts";
import type { ContainerSpec, Mount } from "../../model/task.ts";
import { isGeneratedHostname } from "../../model/task-hostname.ts";
import { writtenMounts } from "../../model/volume-writers.ts";
import type { View } from "../../store/types.ts";
import { findVolume } from "./task-volumes.ts";

/**
 * Returns `earlier` with the service's kept state, if it was stored before the service had any. It
 * is returned as it is while all of its tasks still run, because those have the data themselves.
 */
export function withKeptState<S extends ServiceSpec>(view: View, service: Service, earlier: S): S {
  const { container } = earlier.task;
  const current = service.spec.task.container;
  if (hasKeptState(container) || !hasKeptState(current)) return earlier;
  const { mode } = earlier;
  if (mode.kind !== "replicated" || usesCanaryLabels(earlier.labels)) return earlier;
  const running = [...view.table("tasks").by("service", service.id)].filter(
    ({ desired, status, spec }) =>
      desired === "running" && status.state === "running" && !hasKeptState(spec.container),
  );
  if (running.length >= mode.replicas) return earlier;
  const kept = current.mounts.filter(
    (mount) => isImageVolume(mount) && findMountAt(container.mounts, mount.target) === undefined,
  );
  const mounts = [...container.mounts, ...kept];
  const hasData = mounts.some(({ source, readOnly }) => source !== null && !readOnly);
  if (!hasData) return earlier;
  const isKept = !container.hostname && isGeneratedHostname(current.hostname);
  const hostname = isKept ? current.hostname : container.hostname;
  return { ...earlier, task: { ...earlier.task, container: { ...container, mounts, hostname } } };
}

/** Gives a project's service that is created again the host name under which its volume was written. */
export function withRecordedHostname<S extends ServiceSpec>(view: View, spec: S): S {
  const { container } = spec.task;
  const isProject = container.hosts.some((line) => readOwnNames(line) !== null);
  if (!isProject || container.hostname) return spec;
  const [hostname] = listRecordedHostnames(view, writtenMounts(container));
  if (hostname === undefined) return spec;
  return { ...spec, task: { ...spec.task, container: { ...container, hostname } } };
}

export function listRecordedHostnames(view: View, mounts: readonly Mount[]): string[] {
  return mounts.flatMap(({ source, target }) => {
    const name = (source ?? "").replaceAll("{{.Task.Slot}}", "1");
    return findVolume(view, name)?.hostnames?.[target] ?? [];
  });
}

function hasKeptState({ hostname, mounts }: ContainerSpec): boolean {
  return isGeneratedHostname(hostname) || mounts.some(isImageVolume);
}
