/**
 * Resolves the user of an exec process. The user can come from the image or have been added while
 * the container was running.
 */

import { failure } from "../../lib/errors.ts";
import type { Container } from "../../model/container.ts";
import type { ImageStore } from "../../specs/image/image-store.ts";
import { resolveImageUser } from "../containers/request.ts";
import { type ContainerUser, findUser, UnknownAccountError } from "./user.ts";

/** Returns the current contents of a file in a container, or null if it does not exist. */
export type ReadContainerFile = (containerId: string, path: string) => Promise<string | null>;

/**
 * Resolves `requestedUser`, or the container's own user if that is empty. Throws "invalid" with
 * Docker's wording.
 */
export async function resolveExecUser(
  images: ImageStore,
  readFile: ReadContainerFile,
  { id, imageId, spec, user, sandboxed }: Container,
  requestedUser: string,
): Promise<ContainerUser> {
  const image = images.find(imageId);
  if (image === null) throw failure("not-found", `No such image: ${imageId}`);
  try {
    return await resolveImageUser(images, image, requestedUser || user, spec.groups);
  } catch (error) {
    if (!(error instanceof UnknownAccountError)) throw error;
    // The host cannot read the current files of a sandbox.
    if (sandboxed === true) throw error;
    const [passwd, group] = [await readFile(id, "/etc/passwd"), await readFile(id, "/etc/group")];
    return findUser(requestedUser || user, spec.groups, { passwd, group });
  }
}
