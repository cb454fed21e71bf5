/** Records that a node has deleted an image or has got a lost one, so that the image is copied again. */

import { isAvailable } from "../../../manager/common/image-shortages.ts";
import type {
  NodeSession,
  SessionContext,
  SessionPart,
} from "../../../manager/dispatcher/session-part.ts";
import { updateRow } from "../../../store/actions.ts";
import type { Action, View } from "../../../store/types.ts";
import type { FeatureToManager } from "../../../wire/session.ts";
import { removedImagesMax } from "../model/image-copies.ts";

export class ImageCopySessions implements SessionPart {
  readonly #context: SessionContext;

  constructor(context: SessionContext) {
    this.#context = context;
  }

  receive({ nodeId }: NodeSession, message: FeatureToManager): void {
    if (message.kind === "image-stored") this.#update(message.imageId, nodeId, addOnlyHolder);
    if (message.kind !== "images-removed" || !Array.isArray(message.imageIds)) return;
    for (const imageId of message.imageIds.slice(0, removedImagesMax))
      this.#update(imageId, nodeId, removeHolder);
  }

  #update(imageId: unknown, nodeId: string, decide: typeof removeHolder): void {
    if (typeof imageId !== "string") return;
    const { store, writer } = this.#context;
    for (const { id } of store.view().table("imageCopies").by("image", imageId)) {
      const write = (view: View) => decide(view, id, nodeId);
      writer.write(`image-copies/${nodeId}/${id}`, write, () => {});
    }
  }
}

/** The leader records the other new copies itself. */
function addOnlyHolder(view: View, reference: string, nodeId: string): Action | null {
  const row = view.table("imageCopies").get(reference);
  if (row === undefined || isAvailable(view, row) || row.nodeIds.includes(nodeId)) return null;
  return updateRow("imageCopies", row, { nodeIds: [...row.nodeIds, nodeId].sort() });
}

function removeHolder(view: View, reference: string, nodeId: string): Action | null {
  const row = view.table("imageCopies").get(reference);
  if (row === undefined || !row.nodeIds.includes(nodeId)) return null;
  // Sending it again would fill the space that the worker has just freed.
  const isReleased = !row.isCurrent && view.table("nodes").get(nodeId)?.manager === null;
  return updateRow("imageCopies", row, {
    nodeIds: row.nodeIds.filter((id) => id !== nodeId),
    isReleased: row.isReleased || isReleased,
  });
}
