/**
 * Formats image events as Docker does. Pulls and pushes are identified by image name, and all other
 * events by image ID.
 */
import type { Labels } from "../../model/stored.ts";
import type { ImageEvent } from "./image-store.ts";
import { familiarName, parseReference } from "./reference.ts";

/** Returns the actor ID and attributes of an event. The attributes include the image's labels. */
export function imageActor(
  { action, imageId, name }: ImageEvent,
  labels: Labels,
): { readonly actorId: string; readonly attributes: Labels } {
  if (action === "pull" || action === "push") {
    return { actorId: name, attributes: { ...labels, name: familiarName(parseReference(name)) } };
  }
  return { actorId: imageId, attributes: { ...labels, name: action === "tag" ? name : imageId } };
}
