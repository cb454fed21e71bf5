/** Asks the managers which of a node's images only old revisions need, and has them given up. */
import { giveUpImages, listOldImages } from "../../features/stacks/control/old-revisions.ts";
import { findImageNeeds } from "../../image/collection/image-needs.ts";
import { requestUsedImages } from "../../io/cluster/client.ts";
import type { Clock } from "../../lib/clock.ts";
import { eachInSteps, type Steps } from "../../lib/steps.ts";
import { runInSlices } from "../../lib/time-slices.ts";
import { nodeName } from "../../manager/common/lookup.ts";
import type { RaftNode } from "../../manager/raft-node.ts";
import type { SwarmNode } from "../../membership/swarm-node.ts";
import { matchKeys } from "../../specs/image/retention.ts";
import { readPinned } from "../../store/pinned-reads.ts";
import type { Store, View } from "../../store/types.ts";
import {
  imageKeysMax,
  type OldImagesReply,
  type OldImagesRequest,
  type OldReference,
} from "../../wire/used-images.ts";

export type AskAboutOld = (request: OldImagesRequest) => Promise<readonly OldReference[]>;

/** Resolves to no references outside a swarm. Rejects with a ShoalError if no manager replies. */
export async function askAboutOld(
  swarm: Pick<SwarmNode, "managerOrNull" | "askManagers" | "state">,
  request: OldImagesRequest,
  clock: Clock,
): Promise<readonly OldReference[]> {
  const manager = swarm.managerOrNull();
  if (manager !== null)
    return (await serveOldImages(manager, request, swarm.state()?.nodeId ?? "", clock)).old;
  const old: OldReference[] = [];
  for (let start = 0; start < request.keys.length; start += imageKeysMax) {
    const part = { ...request, keys: request.keys.slice(start, start + imageKeysMax) };
    const reply = await swarm.askManagers((address, identity) =>
      requestUsedImages(address, identity, part),
    );
    old.push(...(reply?.old ?? []));
  }
  return old;
}

/**
 * Handles the request of node `nodeId` on a manager. A write that meets a new deployment fails, and
 * the image then remains needed. A list comes from the local store, because it decides nothing.
 */
export async function serveOldImages(
  {
    raft,
    store,
  }: { readonly raft: Pick<RaftNode, "linearize" | "propose">; readonly store: Store },
  { keys, oldRevisions }: OldImagesRequest,
  nodeId: string,
  clock: Clock,
): Promise<Required<OldImagesReply>> {
  const wanted = new Set(keys);
  const isGivenUp = oldRevisions === "give-up";
  if (isGivenUp) await raft.linearize();
  function* read(
    view: View,
  ): Steps<{ old: OldReference[]; groups: ReturnType<typeof giveUpImages>[] }> {
    const images = yield* listOldImages(view, clock.now());
    const old: OldReference[] = [];
    yield* eachInSteps(images, ([reference, { index, owner }]) => {
      for (const key of matchKeys(reference, wanted)) old.push({ key, reference, index, owner });
    });
    const rows = new Set(old.flatMap(({ reference }) => images.get(reference)?.revisions ?? []));
    const name = nodeName(view, nodeId);
    return { old, groups: isGivenUp ? [...rows].map((row) => giveUpImages(view, row, name)) : [] };
  }
  const { old, groups } = await runInSlices(readPinned(store, read));
  if (groups.length === 0) return { old };
  // Nothing is given up if a recent revision names the same image in another way.
  const needs = await runInSlices(findImageNeeds(store, wanted, null));
  if (needs.every((need) => old.some(({ reference }) => reference === need.reference))) {
    // One row can take most of a log entry.
    for (const group of groups) await raft.propose([group]);
  }
  return { old };
}
