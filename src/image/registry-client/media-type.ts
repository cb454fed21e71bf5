/** Detects the media type of a manifest. */

import { failure } from "../../lib/errors.ts";
import { parseJson, requireObject } from "../../specs/image/json.ts";

const dockerManifest = "application/vnd.docker.distribution.manifest.v2+json";
const dockerList = "application/vnd.docker.distribution.manifest.list.v2+json";
const ociManifest = "application/vnd.oci.image.manifest.v1+json";
const ociIndex = "application/vnd.oci.image.index.v1+json";

/** The supported manifest media types, for the Accept header. */
export const manifestTypes: readonly string[] = [dockerManifest, dockerList, ociIndex, ociManifest];

/**
 * Returns the media type of a manifest or index. OCI documents may omit it, in which case it is
 * inferred from their fields. Throws for obsolete or unsupported formats.
 */
export function detectMediaType(bytes: Uint8Array, name: string): string {
  const json = requireObject(
    parseJson(bytes, `the manifest of ${name}`),
    `the manifest of ${name}`,
  );
  const { mediaType, schemaVersion } = json as Readonly<Record<string, unknown>>;
  if (schemaVersion === 1) {
    throw failure(
      "invalid",
      `Docker Image Format v1 and Docker Image manifest version 2, schema 1 are not supported. Ask the author of ${name} to upgrade the image to the OCI Format or Docker Image manifest v2, schema 2`,
    );
  }
  if (typeof mediaType === "string" && mediaType !== "") {
    if (manifestTypes.includes(mediaType)) return mediaType;
    throw failure("invalid", `unsupported media type ${mediaType}`);
  }
  if (Array.isArray(json["manifests"])) return ociIndex;
  if (Array.isArray(json["layers"])) return ociManifest;
  throw failure("invalid", `the manifest of ${name} is neither an image manifest nor an index`);
}

/** Returns true for the media type of an index, which lists one manifest per platform. */
export function isIndexType(mediaType: string): boolean {
  return mediaType === dockerList || mediaType === ociIndex;
}
