/** The media type of a manifest's bytes. */

import { failure } from "../../lib/errors.ts";
import { parseJson, requireObject } from "../format/json.ts";

const dockerManifest = "application/vnd.docker.distribution.manifest.v2+json";
const dockerList = "application/vnd.docker.distribution.manifest.list.v2+json";
const ociManifest = "application/vnd.oci.image.manifest.v1+json";
const ociIndex = "application/vnd.oci.image.index.v1+json";

/** Media types that we can read, for the Accept header. */
export const manifestTypes: readonly string[] = [dockerManifest, dockerList, ociIndex, ociManifest];

/** The media type of a manifest or index; OCI's may say it only by their shape. Throws for what is no image of today. */
export function mediaTypeOf(bytes: Uint8Array, name: string): string {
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
  throw failure("invalid", `the manifest of ${name} is neither an image's nor an index`);
}

/** Whether a media type is that of an index, whose entries are one for each platform. */
export function isIndexType(mediaType: string): boolean {
  return mediaType === dockerList || mediaType === ociIndex;
}
