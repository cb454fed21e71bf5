/**
 * Records pushes to the managers' registries: the manifest that each tag refers to, and the nodes
 * that have the image.
 */
import { type HostedManifest, hostedManifestId } from "../../model/hosted-manifest.ts";
import { insertRow, removeRow, updateRow } from "../../store/actions.ts";
import type { Action, ActionGroup, View } from "../../store/types.ts";

/**
 * The number of managers that keep a full copy of each image, so that it survives the loss of one.
 */
const replicaCount = 2;

export interface PushedManifest {
  readonly repository: string;
  readonly digest: string;
  /** The tags to add. The manifest keeps its existing tags. */
  readonly tags: readonly string[];
  /** The node that has the image. */
  readonly nodeId: string;
}

/**
 * Returns the actions that record a pushed manifest and move its tags from other manifests. It is
 * empty if nothing changes.
 */
export function publishManifest(view: View, pushed: PushedManifest): ActionGroup {
  const { repository, digest, tags, nodeId } = pushed;
  const table = view.table("hostedManifests");
  const id = hostedManifestId(repository, digest);
  const previousTagHolders = new Map<string, HostedManifest>();
  for (const tag of tags) {
    for (const row of table.by("tag", `${repository}:${tag}`)) previousTagHolders.set(row.id, row);
  }
  previousTagHolders.delete(id);
  const actions: Action[] = [...previousTagHolders.values()].map((row) =>
    updateRow("hostedManifests", row, { tags: row.tags.filter((tag) => !tags.includes(tag)) }),
  );
  const existing = table.get(id);
  if (existing === undefined) {
    const row = { id, repository, digest, tags, nodes: [nodeId] };
    return [...actions, insertRow("hostedManifests", row)];
  }
  const allTags = union(existing.tags, tags);
  const nodes = union(existing.nodes, [nodeId]);
  if (allTags.length === existing.tags.length && nodes.length === existing.nodes.length)
    return actions;
  return [...actions, updateRow("hostedManifests", existing, { tags: allTags, nodes })];
}

/** Removes a tag but keeps its manifest. */
export function untagManifest(view: View, repository: string, tag: string): ActionGroup {
  const rows = view.table("hostedManifests").by("tag", `${repository}:${tag}`);
  return [...rows].map((row) =>
    updateRow("hostedManifests", row, { tags: row.tags.filter((other) => other !== tag) }),
  );
}

export function removeManifest(view: View, repository: string, digest: string): ActionGroup {
  const row = view.table("hostedManifests").get(hostedManifestId(repository, digest));
  return row === undefined ? [] : [removeRow("hostedManifests", row)];
}

/**
 * Returns the manifests whose images `nodeId` should fetch. An image is fetched if too few managers
 * have a copy, and `nodeId` is the next ready manager, in ID order, after the first manager that
 * has one.
 */
export function manifestsToReplicate(view: View, nodeId: string): readonly HostedManifest[] {
  const managers = [...view.table("nodes").all()].filter(({ manager }) => manager !== null);
  const readyManagerIds = managers.filter(({ state }) => state === "ready").map(({ id }) => id);
  if (!readyManagerIds.includes(nodeId)) return [];
  const managerIds = new Set(managers.map(({ id }) => id));
  return [...view.table("hostedManifests").all()].filter(({ nodes }) => {
    const holders = nodes.filter((id) => managerIds.has(id));
    const [first] = holders;
    if (first === undefined || holders.length >= replicaCount) return false;
    const candidates = readyManagerIds.filter((id) => !holders.includes(id));
    return (candidates.find((id) => id > first) ?? candidates[0]) === nodeId;
  });
}

function union(a: readonly string[], b: readonly string[]): readonly string[] {
  return [...new Set([...a, ...b])];
}
