/** Checks that Docker still has the images that run, and finds their digests in a registry. */
import { familiarName, parseReference } from "../../../specs/image/reference.ts";
import type { Reporter } from "./convert.ts";
import type { ContainerWorkload, ServiceWorkload } from "./workloads.ts";

export function isImageId(name: string): boolean {
  return /^(sha256:)?[0-9a-f]{12,64}$/.test(name);
}

/** Returns the service's image with the registry's digest of the running version, if that is known. */
export function planServiceImage(
  { service, name, tasks }: ServiceWorkload,
  report: Reporter,
): string | undefined {
  const reference = service.Spec.TaskTemplate.ContainerSpec?.Image ?? "";
  const hasDigest = reference.includes("@");
  const images = tasks.map(({ host, container }) => host.docker?.images.get(container.ImageID));
  const nodes = new Set(tasks.filter((_, index) => !images[index]).map(({ host }) => host.name));
  if (nodes.size > 0) {
    const advice = hasDigest
      ? `run "docker pull ${reference}" there`
      : `load that image again, or move to the current ${reference} with "docker service update --force ${name}"`;
    const problem = `dockerd on ${[...nodes].join(", ")} no longer has the image that its tasks run`;
    report.obstacle(`${problem}, so that version cannot be copied; ${advice}`);
    return undefined;
  }
  if (hasDigest) return reference;
  if (isImageId(reference) || images.length === 0) return undefined;
  const prefix = `${familiarName(parseReference(reference))}@`;
  const common = images[0]?.RepoDigests?.find(
    (entry) =>
      entry.startsWith(prefix) && images.every((image) => image?.RepoDigests?.includes(entry)),
  );
  if (common !== undefined) return `${reference}@${common.slice(prefix.length)}`;
  if (new Set(images.map((image) => String(image?.RootFS.Layers))).size > 1) {
    report.note(`its tasks run different versions of ${reference}, so it is not pinned to one`);
  }
  return undefined;
}

export function checkContainerImage(
  { container, host }: ContainerWorkload,
  report: Reporter,
): void {
  if (host.docker?.images.has(container.Image) === true) return;
  const advice = `load that image again, or recreate the container from the current ${container.Config.Image}`;
  report.obstacle(`dockerd no longer has its image, so that version cannot be copied; ${advice}`);
}
