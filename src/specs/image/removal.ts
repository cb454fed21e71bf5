/**
 * The rules of `docker rmi`: which names and images it removes, and when it refuses (moby
 * daemon/images/image_delete.go).
 */

import { failure } from "../../lib/errors.ts";
import { followLinks } from "../../lib/follow-links.ts";
import { digestHex } from "./content-store.ts";
import type { ImageUse } from "./image-store.ts";
import { familiarName, parseReference } from "./reference.ts";
import { isSourceTag } from "./retention.ts";

/** The information about images that the removal rules need. */
export interface ImageRelations {
  /** Returns the image's references in short form: `name:tag` and `name@sha256:…`. */
  names(id: string): readonly string[];
  parent(id: string): string | null;
  children(id: string): readonly string[];
  uses(id: string): readonly ImageUse[];
}
export interface RemovalRequest {
  readonly id: string;
  /** The name to remove, or null if the user gave an image ID. */
  readonly name: string | null;
  /** The reference as the user typed it. */
  readonly reference: string;
  readonly force: boolean;
  /** Also removes untagged parent images. */
  readonly prune: boolean;
  /** The IDs of parent images that must not be removed. */
  readonly retained?: ReadonlySet<string>;
  /** If true, the `shoal-source` tags do not keep the image, and are removed with it. */
  readonly withSourceTags?: boolean;
}
/** One step of a removal. Steps are applied in order. */
export type RemovalStep =
  { readonly untag: string; readonly id: string } | { readonly remove: string };

/** Returns the steps of a removal. Throws ShoalError("conflict") with Docker's wording. */
export function planRemoval(
  images: ImageRelations,
  { id, name, reference, force, prune, retained, withSourceTags }: RemovalRequest,
): readonly RemovalStep[] {
  const allNames = images.names(id);
  const names = allNames.filter(
    (entry) => !withSourceTags || entry === name || !isSourceTag(entry),
  );
  if (name === null) {
    // Removal by ID also removes the names, if they are all in one repository and include at most
    // one tag.
    const mayUntag = force || isSingleReference(names);
    const conflict = findConflict(images, id, { force, hasOtherNames: !mayUntag });
    if (conflict !== null) throw conflict;
  } else {
    const [firstUse] = images.uses(id);
    if (!force && firstUse !== undefined && isSingleReference(names)) {
      throw failure(
        "conflict",
        `conflict: unable to remove repository reference "${reference}" (must force) - container ${firstUse.containerId.slice(0, 12)} is using its referenced image ${shortId(id)}`,
      );
    }
    const removedNames = namesToRemove(name, names);
    const untagged = removedNames.map((entry) => ({ untag: entry, id }));
    if (removedNames.length < names.length) return untagged;
    // If the image is still needed, remove only the reference and leave the image untagged.
    if (findConflict(images, id, { force, hasOtherNames: false }) !== null) return untagged;
  }
  const steps: RemovalStep[] = allNames.map((entry) => ({ untag: entry, id }));
  // A stopped container may be started again, so its image is kept even if removal is forced.
  if (images.uses(id).some(({ isFinishedTask }) => !isFinishedTask)) return steps;
  steps.push({ remove: id });
  if (!prune) return steps;
  let child = id;
  for (const parent of followLinks(id, (image) => images.parent(image)).slice(1)) {
    const hasOtherChildren = images.children(parent).some((entry) => entry !== child);
    const isUnused =
      !hasOtherChildren && images.names(parent).length + images.uses(parent).length === 0;
    if (!isUnused || retained?.has(parent)) break;
    steps.push({ remove: parent });
    child = parent;
  }
  return steps;
}

/**
 * Returns the references of an image that a prune removes, in order. A name that a container was
 * created with is kept.
 */
export function prunedReferences(images: ImageRelations, id: string): readonly string[] {
  const names = images.names(id);
  const uses = images.uses(id);
  if (names.length === 0) return uses.length + images.children(id).length === 0 ? [id] : [];
  if (uses.length === 0) return names;
  const needed = new Set(uses.flatMap(({ reference = "" }) => tagsReferencedBy(reference)));
  const tags = names.filter((name) => !isDigestName(name));
  const unneeded = tags.filter((tag) => !needed.has(tag));
  // An image in use keeps at least one tag. As in Docker, that is the last one.
  return unneeded.length === tags.length ? unneeded.slice(0, -1) : unneeded;
}

/**
 * Returns the tag that a container's image reference refers to, or an empty list for an image ID.
 */
function tagsReferencedBy(reference: string): readonly string[] {
  if (/^(sha256:[0-9a-f]+|[0-9a-f]{64}|)$/.test(reference)) return [];
  const parsed = parseReference(reference);
  return [`${familiarName(parsed)}:${parsed.tag ?? "latest"}`];
}

/**
 * Returns the names to remove with `name`. Removing the last tag of a repository also removes the
 * digest references in that repository.
 */
function namesToRemove(name: string, names: readonly string[]): readonly string[] {
  const otherNames = names.filter((entry) => entry !== name);
  const sameRepository = otherNames.filter(
    (entry) => repositoryName(entry) === repositoryName(name),
  );
  return isDigestName(name) || !sameRepository.every(isDigestName)
    ? [name]
    : [name, ...sameRepository];
}

/** Returns true if the names include at most one tag and all belong to one repository. */
function isSingleReference(names: readonly string[]): boolean {
  const tags = names.filter((name) => !isDigestName(name));
  return tags.length <= 1 && new Set(names.map(repositoryName)).size <= 1;
}

function findConflict(
  images: ImageRelations,
  id: string,
  { force, hasOtherNames }: { readonly force: boolean; readonly hasOtherNames: boolean },
): Error | null {
  const conflict = (reason: string, forcible: boolean) =>
    failure(
      "conflict",
      `conflict: unable to delete ${shortId(id)} (${forcible ? "must" : "cannot"} be forced) - ${reason}`,
    );
  if (images.children(id).length > 0) return conflict("image has dependent child images", false);
  const uses = images.uses(id);
  const running = uses.find((use) => use.running);
  const firstUse = running ?? uses[0];
  const container = firstUse?.containerId.slice(0, 12);
  if (running !== undefined) {
    return conflict(`image is being used by running container ${container}`, false);
  }
  if (hasOtherNames && !force)
    return conflict("image is referenced in multiple repositories", true);
  if (firstUse !== undefined && !force) {
    return conflict(`image is being used by stopped container ${container}`, true);
  }
  return null;
}

function isDigestName(name: string): boolean {
  return name.includes("@");
}

function repositoryName(name: string): string {
  return name.replace(/(?::[^:/@]+)?(?:@.*)?$/, "");
}

function shortId(id: string): string {
  return digestHex(id).slice(0, 12);
}
