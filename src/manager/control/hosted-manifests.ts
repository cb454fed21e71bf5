/** Pushes to the managers' registries as rows: which manifest a tag stands for, and which nodes have the image. */
import { type HostedManifest, hostedManifestId } from "../../model/hosted-manifest.ts";
import { insertRow, removeRow, updateRow } from "../../store/actions.ts";
import type { Action, ActionGroup, View } from "../../store/types.ts";

/** Managers that keep the whole of an image, so that it outlives one of them. */
const copies = 2;

export interface PushedManifest {
  readonly repository: string;
  readonly digest: string;
  /** New tags of it; those that it had stay. */
  readonly tags: readonly string[];
  /** The node that has the image. */
  readonly nodeId: string;
}

/** Writes down a manifest that was pushed, and takes its tags from others. Empty when all of that is so already. */
export function publishManifest(view: View, pushed: PushedManifest): ActionGroup {
  const { repository, digest, tags, nodeId } = pushed;
  const table = view.table("hostedManifests");
  const id = hostedManifestId(repository, digest);
  const losers = new Map<string, HostedManifest>();
  for (const tag of tags) {
    for (const row of table.by("tag", `${repository}:${tag}`)) losers.set(row.id, row);
  }
  losers.delete(id);
  const actions: Action[] = [...losers.values()].map((row) =>
    updateRow("hostedManifests", row, { tags: row.tags.filter((tag) => !tags.includes(tag)) }),
  );
  const before = table.get(id);
  if (before === undefined) {
    const row = { id, repository, digest, tags, nodes: [nodeId] };
    return [...actions, insertRow("hostedManifests", row)];
  }
  const all = union(before.tags, tags);
  const nodes = union(before.nodes, [nodeId]);
  if (all.length === before.tags.length && nodes.length === before.nodes.length) return actions;
  return [...actions, updateRow("hostedManifests", before, { tags: all, nodes })];
}

/** Takes a tag away; its manifest stays. */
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

/** Manifests whose image `nodeId` is to fetch: too few managers have it, and this one is next behind the first that has. */
export function copiesWanted(view: View, nodeId: string): readonly HostedManifest[] {
  const managers = [...view.table("nodes").all()].filter(({ manager }) => manager !== null);
  const ready = managers.filter(({ state }) => state === "ready").map(({ id }) => id);
  if (!ready.includes(nodeId)) return [];
  const known = new Set(managers.map(({ id }) => id));
  return [...view.table("hostedManifests").all()].filter(({ nodes }) => {
    const holders = nodes.filter((id) => known.has(id));
    const [first] = holders;
    if (first === undefined || holders.length >= copies) return false;
    const free = ready.filter((id) => !holders.includes(id));
    return (free.find((id) => id > first) ?? free[0]) === nodeId;
  });
}

function union(some: readonly string[], more: readonly string[]): readonly string[] {
  return [...new Set([...some, ...more])];
}
