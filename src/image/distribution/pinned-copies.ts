/**
 * Lets a task whose tag cannot be pulled run the copy that this node has under a pin of that tag. The
 * copy gets no tag, because it counts only for the stack that has pinned it: another stack must not
 * reach a private image by its name, nor decide what a tag means for others.
 */
import { isDiskFull } from "../../io/files/disk-full.ts";
import type { Hints } from "../../io/files/saved-map.ts";
import { ShoalError } from "../../lib/errors.ts";
import type { ImageStore } from "../../specs/image/image-store.ts";
import { familiarReference, parseReference, withDefaultTag } from "../../specs/image/reference.ts";
import type { TaskImages } from "../../specs/image/task-images.ts";

/** `pins` maps a scope and a tag to the pin that a task of the scope has used last. */
export function withPinnedCopies(
  taskImages: TaskImages,
  images: Pick<ImageStore, "find">,
  pins: Hints,
): Required<TaskImages> {
  function findCopy(image: string, scope: string): string | null {
    const key = image.includes("@") ? null : toKey(image, scope);
    const pin = key === null ? undefined : pins.get(key);
    if (pin === undefined || images.find(image) !== null) return null;
    return images.find(pin) === null ? null : pin;
  }

  return {
    findCopy,
    async fetch(container, report, signal, owner) {
      const { image } = container;
      if (owner?.kind !== "task") return await taskImages.fetch(container, report, signal, owner);
      try {
        await taskImages.fetch(container, report, signal, owner);
      } catch (error) {
        if (signal.aborted || !(error instanceof ShoalError) || isDiskFull(error)) throw error;
        const copy = findCopy(image, owner.scope);
        if (copy === null) throw error;
        report(`pulling ${image} failed, using the node's copy ${copy}: ${error.message}`);
        // This pulls nothing, but protects the copy from garbage collection.
        return await taskImages.fetch({ ...container, image: copy }, report, signal, owner);
      }
      const key = image.includes("@") ? toKey(image, owner.scope) : null;
      if (key !== null) await pins.set(key, image);
    },
  };
}

/** Returns null for an image without a tag, such as an ID or a digest alone. */
function toKey(image: string, scope: string): string | null {
  try {
    const reference = withDefaultTag(parseReference(image));
    if (reference.tag === null) return null;
    return `${scope} ${familiarReference({ ...reference, digest: null })}`;
  } catch (error) {
    if (!(error instanceof ShoalError)) throw error;
    return null;
  }
}
