/** Tells a node, on a manager, which of its images the swarm needs. */

import { eachInSteps, type Steps } from "../../lib/steps.ts";
import { findSecondWorker } from "../../manager/control/image-holders.ts";
import { listCurrentImages, listUsedImages } from "../../manager/control/used-images.ts";
import type { RaftNode } from "../../manager/raft-node.ts";
import { isImageId, matchKeys } from "../../specs/image/retention.ts";
import { readPinned } from "../../store/pinned-reads.ts";
import type { Store } from "../../store/types.ts";
import type { ImageNeed } from "../../wire/used-images.ts";

/** Promises to keep this node's copy of an image. Returns its ID, or null if there is none. */
export type KeepImage = (reference: string) => string | null;

/**
 * Waits until the store has every acknowledged deployment, because a manager that is cut off may
 * not know a revision yet. `run` executes the search.
 */
export async function readImageNeeds(
  { raft, store }: { readonly raft: Pick<RaftNode, "linearize">; readonly store: Store },
  keys: ReadonlySet<string>,
  keep: KeepImage | null,
  run: <T>(steps: Steps<T>) => T | Promise<T>,
): Promise<readonly ImageNeed[]> {
  await raft.linearize();
  return await run(findImageNeeds(store, keys, keep));
}

/** Lists the references that select one of the keys. */
export function findImageNeeds(
  store: Store,
  keys: ReadonlySet<string>,
  keep: KeepImage | null,
): Steps<readonly ImageNeed[]> {
  return readPinned(store, function* (view): Steps<readonly ImageNeed[]> {
    const current = keep === null ? new Set() : yield* listCurrentImages(view);
    const needs: ImageNeed[] = [];
    yield* eachInSteps(yield* listUsedImages(view), (reference) => {
      for (const key of matchKeys(reference, keys)) {
        // The next task would fetch a current image again, and no task fetches an image by ID alone.
        const staysOnNode = current.has(reference) || isImageId(reference);
        const keptId = staysOnNode ? null : keep?.(reference);
        const secondNodeId = findSecondWorker(view, reference);
        needs.push({
          key,
          reference,
          ...(keptId && { keptId }),
          ...(secondNodeId && { secondNodeId }),
        });
      }
    });
    return needs;
  });
}
