/** Removes a node from the record of an image that it has deleted, so that the image is copied again. */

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
    if (message.kind !== "images-removed" || !Array.isArray(message.imageIds)) return;
    const { store, writer } = this.#context;
    for (const imageId of message.imageIds.slice(0, removedImagesMax)) {
      if (typeof imageId !== "string") continue;
      for (const { id } of store.view().table("imageCopies").by("image", imageId)) {
        const write = (view: View) => removeHolder(view, id, nodeId);
        writer.write(`image-copies/${nodeId}/${id}`, write, () => {});
      }
    }
  }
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
