/** Resolves the images that a container mounts. */

import { failure } from "../../lib/errors.ts";
import type { Container, MountPoint } from "../../model/container.ts";
import { getMountImage } from "../../model/image-mounts.ts";
import type { ImageStore } from "../../specs/image/image-store.ts";

type Images = Pick<ImageStore, "find" | "layerDirectories">;

/**
 * Pins the image of a mount to the one that has its name now, and makes an image mount read-only. Add
 * the container to the table without an `await` in between, so that the image cannot be removed.
 */
export function withMountedImage(mount: MountPoint, images: Images): MountPoint {
  const source = getMountImage(mount);
  if (source === null) return mount;
  const imageId = requireImage({ ...mount, source }, images).id;
  return { ...mount, readOnly: mount.readOnly || mount.kind === "image", imageId };
}

/** Returns what the host mounts for an image mount. */
export function describeMountedImage(
  mount: MountPoint,
  images: Images,
): { readonly name: string; readonly layers: readonly string[]; readonly subpath: string } {
  const layers = images.layerDirectories(requireImage(mount, images));
  return { name: mount.source ?? "", layers, subpath: mount.imageSubpath ?? "" };
}

/** Returns the name under which a container runs or mounts the image, or null if it does neither. */
export function findImageUse(container: Container, imageId: string): string | null {
  if (container.imageId === imageId) return container.imageRef;
  const mount = container.mounts.find((candidate) => candidate.imageId === imageId);
  return mount === undefined ? null : getMountImage(mount);
}

export function hasImageMounts({ mounts }: Pick<Container, "mounts">): boolean {
  return mounts.some(({ kind }) => kind === "image");
}

function requireImage({ imageId, source }: MountPoint, images: Images) {
  const image = images.find(imageId ?? source ?? "");
  if (image === null) throw failure("not-found", `No such image: ${source}`);
  return image;
}

/** Unpacks the images that a container runs and mounts. Call it once the container is in the table. */
export async function unpackImages(
  { imageId, mounts }: Pick<Container, "imageId" | "mounts">,
  images: Pick<ImageStore, "find" | "unpack">,
): Promise<void> {
  for (const id of new Set([imageId, ...mounts.flatMap((mount) => mount.imageId ?? [])])) {
    const image = images.find(id);
    if (image !== null) await images.unpack(image);
  }
}
