/** Tells the leader which images this node has deleted, because one of them may have been a copy. */
import type { AgentContext, AgentPart } from "../../../worker/agent-part.ts";
import { removedImagesMax } from "../model/image-copies.ts";

/** Sets the function that is called with the ID of each image that this node deletes. */
export type WatchRemovedImages = (listener: (imageId: string) => void) => void;

export function createImageCopiesPart(watch: WatchRemovedImages, context: AgentContext): AgentPart {
  /** The next session repeats these removals, because this one may lose a report. */
  const removed = new Set<string>();
  const report = (imageIds: readonly string[]) => {
    if (imageIds.length > 0) context.send({ kind: "images-removed", imageIds });
  };
  return {
    start: () =>
      watch((imageId) => {
        removed.add(imageId);
        if (removed.size > removedImagesMax) removed.delete(removed.values().next().value ?? "");
        report([imageId]);
      }),
    stop: () => watch(() => {}),
    firstAssignments() {
      report([...removed]);
      removed.clear();
    },
  };
}
