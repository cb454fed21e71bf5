/**
 * Decides which stack an image belongs to, where its name is ambiguous. A build on the swarm records
 * its stack in the image's configuration, so every copy and every backup has the record. Anyone can
 * write that label, and it therefore only ever denies access.
 */
import { type Image, projectLabel } from "../../../model/image.ts";
import { listServiceImages } from "../../../model/service-images.ts";
import { familiarName, parseReference } from "../../../specs/image/reference.ts";
import type { View } from "../../../store/types.ts";
import { getStack, ownsStack, type UserSpec } from "../model/user.ts";
import { listNamedStacks, stackExists } from "./image-names.ts";

/** Returns whether a build on the swarm can give the name to an image of the stack. */
export function isBuiltName(stack: string, name: string): boolean {
  return name.startsWith(`${stack.toLowerCase()}_`);
}

/**
 * Returns the stack that has built the image that a node has under `name`. A build gives no tag, so
 * a repository in which the image has one was chosen by a person, as when an admin shares the image.
 */
export function findBuildingStack(view: View, image: Image, name: string): string | undefined {
  const stack = image.config.labels[projectLabel];
  if (stack === undefined || image.localDigests?.includes(name) !== true) return undefined;
  const repository = familiarName(parseReference(name));
  if (image.tags.some((tag) => tag.startsWith(`${repository}:`))) return undefined;
  // Compose sets the label too, for a project that need not be a stack.
  return isBuiltName(stack, repository) || stackExists(view, stack) ? stack : undefined;
}

/**
 * Returns the stack of a reference that a service or a Dockerfile names. The swarm calls the image of
 * service `admin_web` of stack `shop` `shop_admin_web`, and pins it without a tag. Such a reference
 * belongs to `shop_admin` only if that stack uses the repository.
 */
export function findReferenceOwner(
  view: View,
  name: string,
  registryHosts: readonly string[],
): string | undefined {
  const stacks = listNamedStacks(view, name, registryHosts);
  const reference = parseReference(name);
  const isPinnedOnly = reference.tag === null && reference.digest !== null;
  if (!isPinnedOnly || reference.domain !== "docker.io") return stacks.at(-1);
  const repository = familiarName(reference);
  const usesRepository = (stack: string) =>
    listStackImages(view, stack).some((image) => image.split(/[:@]/)[0] === repository);
  return stacks.findLast((stack, index) => index === 0 || usesRepository(stack));
}

/**
 * Returns whether a reference selects, under any name, an image that was built for a stack whose
 * image names look like those of another one.
 */
export function selectsForeignBuild(user: UserSpec, view: View, reference: string): boolean {
  const [, hex] = /(?:^|^sha256:|@sha256:)([0-9a-f]{12,64})$/.exec(reference) ?? [];
  if (hex === undefined) return false;
  const services = [...view.table("services").by("has-ambiguous-stack", "yes")];
  const stacks = new Set(services.map(({ spec }) => getStack(spec.labels) ?? ""));
  return [...stacks].some(
    (stack) =>
      !ownsStack(user, stack) &&
      listStackImages(view, stack).some(
        (image) => isBuiltName(stack, image) && /^[^:]*@/.test(image) && image.includes(`:${hex}`),
      ),
  );
}

/** Lists the images of the stack's services and revisions. */
function listStackImages(view: View, stack: string): readonly string[] {
  const services = [...view.table("services").by("stack", stack)];
  const revisions = [...view.table("stackRevisions").by("stack", stack)];
  return [
    ...services.flatMap(({ spec, previousSpec }) => [spec, previousSpec ?? spec]),
    ...revisions.flatMap((revision) => revision.services ?? []),
  ].flatMap(listServiceImages);
}
