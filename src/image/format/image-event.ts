/** Events of images in docker's form: pulls and pushes are known by their name, all others by the image's id. */
import type { Labels } from "../../model/stored.ts";
import type { ImageEvent } from "./image-store.ts";
import { familiarName, parseReference } from "./reference.ts";

/** The actor of an event: its id and its attributes, the image's labels among them. */
export function imageActor(
  { action, imageId, name }: ImageEvent,
  labels: Labels,
): { readonly actorId: string; readonly attributes: Labels } {
  if (action === "pull" || action === "push") {
    return { actorId: name, attributes: { ...labels, name: familiarName(parseReference(name)) } };
  }
  return { actorId: imageId, attributes: { ...labels, name: action === "tag" ? name : imageId } };
}
