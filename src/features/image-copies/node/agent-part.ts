/** Tells the leader which images this node has deleted or stored, because one of them may be a copy. */
import type { ImageListener } from "../../../specs/image/collectable-images.ts";
import type { AgentContext, AgentPart } from "../../../worker/agent-part.ts";
import { removedImagesMax } from "../model/image-copies.ts";

/** Sets the function that is called with the ID of each image that this node stores or deletes. */
export type WatchImages = (listener: ImageListener) => void;

export function createImageCopiesPart(watch: WatchImages, context: AgentContext): AgentPart {
  /** The next session repeats these removals, because this one may lose a report. */
  const removed = new Set<string>();
  const report = (imageIds: readonly string[]) => {
    if (imageIds.length > 0) context.send({ kind: "images-removed", imageIds });
  };
  return {
    start: () =>
      watch((imageId, change) => {
        if (change === "stored") {
          removed.delete(imageId);
          context.send({ kind: "image-stored", imageId });
          return;
        }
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
