/** The user of a further program in a container: one of its image, or one that was added while it ran. */
import type { ImageStore } from "../../image/format/image-store.ts";
import { failure, ShoalError } from "../../lib/errors.ts";
import type { Container } from "../../model/container.ts";
import { resolveImageUser } from "../containers/request.ts";
import { type ContainerUser, findUser } from "./user.ts";

/** Text of a file as the container has it now; null: there is none. */
export type ReadContainerFile = (containerId: string, path: string) => Promise<string | null>;

/** `wanted` empty: the container's own user. Throws invalid in docker's words. */
export async function execUser(
  images: ImageStore,
  readFile: ReadContainerFile,
  { id, imageId, spec, user }: Container,
  wanted: string,
): Promise<ContainerUser> {
  const image = images.find(imageId);
  if (image === null) throw failure("not-found", `No such image: ${imageId}`);
  try {
    return await resolveImageUser(images, image, wanted || user, spec.groups);
  } catch (error) {
    if (!(error instanceof ShoalError && error.message.startsWith("unable to find"))) throw error;
    const [passwd, group] = [await readFile(id, "/etc/passwd"), await readFile(id, "/etc/group")];
    return findUser(wanted || user, spec.groups, { passwd, group });
  }
}
