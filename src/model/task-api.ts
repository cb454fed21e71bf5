/** The label `shoal.api`, which gives a service's tasks a Docker socket with limited rights. */

import { cleanPath } from "../lib/clean-path.ts";
import { filterInSteps, type Steps } from "../lib/steps.ts";
import { canaryShare } from "./canary.ts";
import { invalidLabel, readLabel, shoalLabels } from "./labels.ts";
import type { Service, ServiceSpec } from "./service.ts";
import type { Labels } from "./stored.ts";
import type { Task } from "./task.ts";

/** The path of the socket in the container. */
export const taskSocketTarget = "/var/run/docker.sock";
/** In most images, /var/run is a symlink to /run. */
const socketPaths: readonly string[] = [taskSocketTarget, "/run/docker.sock"];

export type TaskApiAccess =
  { readonly kind: "discover" } | { readonly kind: "user"; readonly userName: string };

/** Returns the rights that the labels give to a task, or null if the task gets no socket. */
export function readTaskApiAccess(labels: Labels): TaskApiAccess | null {
  const value = readLabel(shoalLabels.api, labels);
  if (value === null) return null;
  if (value === "discover") return { kind: "discover" };
  return { kind: "user", userName: value.slice("user:".length) };
}

/** Returns the tasks that a caller with `shoal.api=discover` sees. Proxies send traffic to them. */
export function selectDiscoverableTasks(
  tasks: readonly Task[],
  services: readonly Service[],
): Steps<readonly Task[]> {
  // Canaries lose their mark while they are adopted, when no other task is left.
  const shares = new Map(
    services.map((service) => [
      service.id,
      service.canary?.phase === "adopting" ? null : canaryShare(service),
    ]),
  );
  // The attachments of standalone containers are tasks without a service.
  return filterInSteps(
    tasks,
    ({ serviceId, isCanary, status, oneOff }) =>
      serviceId !== "" &&
      oneOff === undefined &&
      status.isUnready !== true &&
      shares.get(serviceId) !== (isCanary ? 0 : 100),
  );
}

/** Throws ShoalError("invalid") if the spec mounts something else at the path of the socket. */
export function validateTaskApi({ labels, task: { container } }: ServiceSpec): void {
  const value = readLabel(shoalLabels.api, labels);
  if (value === null) return;
  const isSocket = (target: string) => socketPaths.includes(cleanPath(target));
  // Inside a bind mount, the socket's mount point would be created in a directory of the host.
  const containsSocket = (target: string) =>
    socketPaths.some((path) => path.startsWith(`${cleanPath(target)}/`));
  const conflict =
    container.mounts.find(
      ({ kind, target }) => isSocket(target) || (kind === "bind" && containsSocket(target)),
    )?.target ??
    container.configs.find(({ file }) => isSocket(file.name))?.file.name ??
    container.secrets.find(({ file }) => isSocket(file.name.replace(/^(?!\/)/, "/run/secrets/")))
      ?.file.name;
  if (conflict === undefined) return;
  throw invalidLabel(
    shoalLabels.api.key,
    value,
    `the label provides ${taskSocketTarget}, which conflicts with the mount at ${conflict}; remove the mount or the label`,
  );
}
