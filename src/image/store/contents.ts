/** Collects the parts of an image that are sent to a registry or another node. */

import { failure } from "../../lib/errors.ts";
import type { ContentStore } from "../../specs/image/content-store.ts";
import type { ImageContents } from "../../specs/image/image-store.ts";
import { parseStoredJson, requireObject, stringOr } from "../../specs/image/json.ts";
import { parseOciManifest } from "../../specs/image/manifest.ts";
import type { ImageRecord } from "./records.ts";

const configType = "application/vnd.docker.container.image.v1+json";
/**
 * The media type assumed for a manifest that specifies none. Docker manifests always specify
 * theirs.
 */
const manifestType = "application/vnd.oci.image.manifest.v1+json";

/**
 * Returns the contents of an image. All its blobs must be stored locally and protected by a hold.
 */
export async function loadImageContents(
  content: ContentStore,
  { id, layers, manifests }: ImageRecord,
  release: () => void,
): Promise<ImageContents> {
  const digest = manifests.at(-1);
  const bytes = digest === undefined || !content.has(digest) ? null : await content.get(digest);
  const manifest = bytes && requireObject(parseStoredJson(bytes, "manifest"), "manifest");
  const mediaType = stringOr(manifest?.["mediaType"], manifestType);
  const size = (await content.get(id)).byteLength;
  return {
    id,
    config:
      bytes === null
        ? { mediaType: configType, digest: id, size }
        : parseOciManifest(bytes, "manifest").config,
    layers: layers.map(({ diffId, blob }) => {
      if (blob === null) throw failure("internal", `layer ${diffId} of image ${id} has no blob`);
      return { diffId, blob };
    }),
    manifest:
      bytes === null || digest === undefined
        ? null
        : { descriptor: { mediaType, digest, size: bytes.byteLength }, bytes },
    release,
  };
}
