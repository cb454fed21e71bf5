/** Decides which of the swarm's images a user may read, and which its services may run. */
import { ShoalError } from "../../../lib/errors.ts";
import type { Image } from "../../../model/image.ts";
import type { ServiceSpec } from "../../../model/service.ts";
import { listServiceImages } from "../../../model/service-images.ts";
import { isFromRegistry } from "../../../specs/image/origin.ts";
import {
  familiarName,
  familiarReference,
  parseReference,
  type Reference,
  withDefaultTag,
} from "../../../specs/image/reference.ts";
import { sourceRepository } from "../../../specs/image/retention.ts";
import type { View } from "../../../store/types.ts";
import { deny, ownsStack, type UserSpec } from "../model/user.ts";
import { findNameOwner, type ImageViewer, ownsImageName } from "./image-names.ts";
import { findBuildingStack, findReferenceOwner, selectsForeignBuild } from "./image-owners.ts";
import type { RuleContext } from "./rule.ts";

/** Returns whether the image belongs to one of the user's stacks under `name`, which is one of its names. */
export function ownsImage(viewer: ImageViewer, image: Image, name: string): boolean {
  const { user, view, registryHosts } = viewer;
  const builder = findBuildingStack(view, image, name);
  if (builder === undefined) return ownsImageName(viewer, name);
  return ownsStack(user, builder) && ownsStack(user, findReferenceOwner(view, name, registryHosts));
}

/** Returns the image with only the names of the user's stacks, or null if it has none. */
export function toOwnImage(viewer: ImageViewer, image: Image): Image | null {
  const isOwn = (name: string) => ownsImage(viewer, image, name);
  const [tags, digests] = [image.tags.filter(isOwn), image.digests.filter(isOwn)];
  if (tags.length + digests.length === 0) return null;
  const { parentId: _parent, localDigests = [], ...rest } = image;
  return { ...rest, tags, digests, localDigests: localDigests.filter(isOwn) };
}

/**
 * Returns the stored name by which `reference` has selected the image, or null if it has selected it
 * by its ID. `NAME@ID` does the latter, whatever the name.
 */
export function findSelectedName({ tags, digests }: Image, reference: string): string | null {
  const parsed = parseName(reference);
  if (parsed === null) return null;
  const name = familiarReference(withDefaultTag(parsed.digest ? { ...parsed, tag: null } : parsed));
  return tags.includes(name) || digests.includes(name) ? name : null;
}

/**
 * Returns whether the user may read the image that `reference` has selected: one of its stacks, or,
 * by name, one that belongs to no stack, such as a base image.
 */
export function mayReadImage(viewer: ImageViewer, reference: string, image: Image): boolean {
  const name = findSelectedName(image, reference);
  if (name === null) return toOwnImage(viewer, image) !== null;
  if (ownsImage(viewer, image, name)) return true;
  const { view, registryHosts } = viewer;
  if (findBuildingStack(view, image, name) !== undefined) return false;
  const parsed = parseReference(name);
  if (isHubRepository(parsed) && isFromRegistry(image, parsed)) return true;
  return isSharedName(viewer, parsed, findNameOwner(view, name, registryHosts));
}

/** Returns false if an image that was built or loaded under this name belongs to another stack. */
export function mayUseOwnImage(viewer: ImageViewer, name: string): boolean {
  const stack = findReferenceOwner(viewer.view, name, viewer.registryHosts);
  return ownsStack(viewer.user, stack) || isSharedName(viewer, parseReference(name), stack);
}

/** Returns whether the name is one that admins supply to all. `stack` is the one that it stands for. */
function isSharedName(
  { view, registryHosts }: ImageViewer,
  parsed: Reference,
  stack: string | undefined,
): boolean {
  if (stack === undefined) {
    return familiarName(parsed) !== sourceRepository && !registryHosts.includes(parsed.domain);
  }
  // A name such as `example/base` is an admin's, unless `example` is a stack.
  if (!isHubRepository(parsed) || view.table("services").count("stack", stack) > 0) return false;
  return ![...view.table("users").all()].some(({ spec }) => ownsStack(spec, stack));
}

/**
 * Returns whether the name is reserved for another stack. That requires a user of that stack with the
 * grant build, because deployers have always been allowed to run the images that admins supply. A
 * stack with an underscore cannot have a user, and needs none.
 */
export function isReservedImageName(user: UserSpec, view: View, name: string): boolean {
  const parsed = parseName(name);
  if (parsed === null || isHubRepository(parsed)) return false;
  const isHosted = view.table("hostedManifests").count("repository", parsed.path) > 0;
  const stack = findReferenceOwner(view, name, isHosted ? [parsed.domain] : []);
  if (stack === undefined || ownsStack(user, stack)) return false;
  return stack.includes("_") || hasBuilder(view, stack);
}

/** A service keeps the repositories that it already uses, which an admin may have chosen. */
export function checkServiceImages(
  spec: ServiceSpec,
  earlier: readonly ServiceSpec[],
  { user, view, name }: RuleContext,
): void {
  const toRepository = (image: string) => {
    const parsed = parseName(image);
    return parsed && familiarName(parsed);
  };
  const earlierImages = earlier.flatMap(listServiceImages);
  const used = new Set(earlierImages.map(toRepository));
  for (const image of listServiceImages(spec)) {
    if (earlierImages.includes(image)) continue;
    if (selectsForeignBuild(user, view, image)) {
      throw deny(
        user,
        "stack",
        `use the image ${image} in ${name}: it was built for another stack`,
      );
    }
    if (used.has(toRepository(image)) || !isReservedImageName(user, view, image)) continue;
    throw deny(
      user,
      "stack",
      `use the image ${image} in ${name}: its name belongs to another stack; an admin can share it by tagging it with a name of this stack`,
    );
  }
}

function hasBuilder(view: View, stack: string): boolean {
  for (const { spec } of view.table("users").all()) {
    if (spec.grants.includes("build") && ownsStack(spec, stack)) return true;
  }
  return false;
}

function isHubRepository(reference: Reference): boolean {
  return reference.domain === "docker.io" && familiarName(reference).includes("/");
}

/** Returns null for an image ID, and for a text that is no reference. */
function parseName(text: string): Reference | null {
  try {
    return text.startsWith("sha256:") ? null : parseReference(text);
  } catch (error) {
    if (!(error instanceof ShoalError)) throw error;
    return null;
  }
}
