/** Finds what uses an image among the stacks of a user. */
import type { Image } from "../../../model/image.ts";
import type { ServiceSpec } from "../../../model/service.ts";
import { listServiceImages } from "../../../model/service-images.ts";
import { listLocalKeys, matchKeys } from "../../../specs/image/retention.ts";
import { getStack, ownsStack } from "../model/user.ts";
import type { ImageViewer } from "./image-names.ts";

/** Names a service or a revision that uses the image. Those of other stacks stay secret. */
export function findImageUser({ user, view }: ImageViewer, image: Image): string | null {
  const keys = new Set(listLocalKeys(image));
  const usesImage = (spec: ServiceSpec) =>
    ownsStack(user, getStack(spec.labels)) &&
    listServiceImages(spec).some((reference) => matchKeys(reference, keys).length > 0);
  for (const { spec } of view.table("services").all()) {
    if (usesImage(spec)) return `service ${spec.name}`;
  }
  for (const { stack, number, services, imageRemoval } of view.table("stackRevisions").all()) {
    if (!imageRemoval && services?.some(usesImage)) return `revision ${number} of stack ${stack}`;
  }
  for (const { spec, number, imageRemoval } of view.table("serviceRevisions").all()) {
    if (!imageRemoval && usesImage(spec)) return `revision ${number} of service ${spec.name}`;
  }
  return null;
}
