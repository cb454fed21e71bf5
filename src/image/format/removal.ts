/** The rules of `docker rmi`: which names and images it removes, or why it refuses (moby daemon/images/image_delete.go). */

import { failure } from "../../lib/errors.ts";
import { hexOf } from "./content-store.ts";
import type { ImageUse } from "./image-store.ts";
import { familiarName, parseReference } from "./reference.ts";

/** The images as the rules look at them. */
export interface ImageRelations {
  /** Familiar names: `name:tag`, and `name@sha256:…`. */
  names(id: string): readonly string[];
  parent(id: string): string | null;
  children(id: string): readonly string[];
  uses(id: string): readonly ImageUse[];
}
export interface RemovalRequest {
  readonly id: string;
  /** The name that was given; null when it was an id. */
  readonly name: string | null;
  /** As the user wrote it. */
  readonly reference: string;
  readonly force: boolean;
  /** Parents without name go, too. */
  readonly prune: boolean;
}
/** One after the other. */
export type RemovalStep =
  | { readonly untag: string; readonly id: string }
  | { readonly remove: string };

/** The steps of a removal. Throws ShoalError("conflict") in docker's words. */
export function planRemoval(
  images: ImageRelations,
  { id, name, reference, force, prune }: RemovalRequest,
): readonly RemovalStep[] {
  const names = images.names(id);
  if (name === null) {
    // With all names in one repository, the id speaks for them.
    const mayUntag = force || inOneRepository(names);
    const problem = conflict(images, id, { force, named: !mayUntag });
    if (problem !== null) throw problem;
  } else {
    const [user] = images.uses(id);
    if (!force && user !== undefined && inOneRepository(names)) {
      throw failure(
        "conflict",
        `conflict: unable to remove repository reference "${reference}" (must force) - container ${user.containerId.slice(0, 12)} is using its referenced image ${shortId(id)}`,
      );
    }
    const gone = namesWith(name, names);
    const untagged = gone.map((each) => ({ untag: each, id }));
    if (gone.length < names.length) return untagged;
    // The named reference is removed; an image that something else needs stays without a name.
    if (conflict(images, id, { force, named: false }) !== null) return untagged;
  }
  const steps: RemovalStep[] = names.map((each) => ({ untag: each, id }));
  // A stopped container may start again, so it keeps its image even when that was forced.
  if (images.uses(id).length > 0) return steps;
  steps.push({ remove: id });
  let child = id;
  for (;;) {
    const parent = prune ? images.parent(child) : null;
    if (parent === null) return steps;
    const others = images.children(parent).some((each) => each !== child);
    const free = !others && images.names(parent).length + images.uses(parent).length === 0;
    if (!free) return steps;
    steps.push({ remove: parent });
    child = parent;
  }
}

/** The references that a prune removes of an image, in order. A name by which a container was created stays. */
export function prunedReferences(images: ImageRelations, id: string): readonly string[] {
  const names = images.names(id);
  const uses = images.uses(id);
  if (names.length === 0) return uses.length + images.children(id).length === 0 ? [id] : [];
  if (uses.length === 0) return names;
  const needed = new Set(uses.flatMap(({ reference = "" }) => namesMeantBy(reference)));
  const tags = names.filter((name) => !isDigestName(name));
  const unneeded = tags.filter((tag) => !needed.has(tag));
  // An image in use keeps at least one tag: the last one, as in Docker.
  return unneeded.length === tags.length ? unneeded.slice(0, -1) : unneeded;
}

/** The tag that a container's image reference names; none for an image ID. */
function namesMeantBy(reference: string): readonly string[] {
  if (/^(sha256:[0-9a-f]+|[0-9a-f]{64}|)$/.test(reference)) return [];
  const parsed = parseReference(reference);
  return [`${familiarName(parsed)}:${parsed.tag ?? "latest"}`];
}

/** The name, and with the last tag of its repository the digests that it was known by there. */
function namesWith(name: string, names: readonly string[]): readonly string[] {
  const rest = names.filter((each) => each !== name);
  const alike = rest.filter((each) => repositoryOf(each) === repositoryOf(name));
  return isDigestName(name) || !alike.every(isDigestName) ? [name] : [name, ...alike];
}

/** At most one tag, and everything in one repository. */
function inOneRepository(names: readonly string[]): boolean {
  const tags = names.filter((name) => !isDigestName(name));
  return tags.length <= 1 && new Set(names.map(repositoryOf)).size <= 1;
}

function conflict(
  images: ImageRelations,
  id: string,
  { force, named }: { readonly force: boolean; readonly named: boolean },
): Error | null {
  const problem = (why: string, forcible: boolean) =>
    failure(
      "conflict",
      `conflict: unable to delete ${shortId(id)} (${forcible ? "must" : "cannot"} be forced) - ${why}`,
    );
  if (images.children(id).length > 0) return problem("image has dependent child images", false);
  const uses = images.uses(id);
  const running = uses.find((use) => use.running);
  const user = running ?? uses[0];
  const container = user?.containerId.slice(0, 12);
  if (running !== undefined) {
    return problem(`image is being used by running container ${container}`, false);
  }
  if (named && !force) return problem("image is referenced in multiple repositories", true);
  if (user !== undefined && !force) {
    return problem(`image is being used by stopped container ${container}`, true);
  }
  return null;
}

function isDigestName(name: string): boolean {
  return name.includes("@");
}

function repositoryOf(name: string): string {
  return name.replace(/(?::[^:/@]+)?(?:@.*)?$/, "");
}

function shortId(id: string): string {
  return hexOf(id).slice(0, 12);
}
