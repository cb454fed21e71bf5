/**
 * Parses the manifests of image archives: manifest.json of a docker-archive, and the index and
 * manifests of an OCI layout (image-spec).
 */
import { failure } from "../../lib/errors.ts";
import { isDigest } from "./content-store.ts";
import { optionalObject, parseJson, requireObject, requireStringList, stringOr } from "./json.ts";
import type { Platform } from "./platform.ts";
import { familiarReference, parseReference, withDefaultTag } from "./reference.ts";
import type { Descriptor } from "./registry.ts";

/** One image of a docker-archive. */
export interface ArchivedImage {
  /** The path of the configuration in the archive. */
  readonly config: string;
  /** The paths of the layer archives, lowest first. */
  readonly layers: readonly string[];
  /** The tagged references in short form, such as `busybox:latest`. */
  readonly tags: readonly string[];
}
/** A descriptor in an image index. */
export interface IndexEntry extends Descriptor {
  readonly annotations: Readonly<Record<string, string>>;
  readonly platform: Platform | null;
}
export interface OciManifest {
  readonly config: Descriptor;
  readonly layers: readonly Descriptor[];
}

/** Maximum size of a JSON document in an archive, in bytes. */
export const documentBytesMax: number = 8 * 1024 * 1024;
/** Maximum nesting depth of indexes. */
export const indexDepthMax = 3;
/** @limit Images and archives: Images in an archive or index. */
const imagesMax = 1_000;

/**
 * The accepted media types for image configurations and layers. Some old registries return generic
 * types.
 */
const imageMediaTypePattern =
  /^(?:application\/vnd\.(?:oci\.image|docker)\..*|application\/octet-stream|application\/json|text\/html|)$/;

/** Parses docker-archive's manifest.json. Throws ShoalError("invalid"). */
export function parseDockerManifest(bytes: Uint8Array): readonly ArchivedImage[] {
  const list = parseJson(bytes, "manifest.json");
  if (!Array.isArray(list) || list.length === 0 || list.length > imagesMax) {
    throw failure("invalid", `manifest.json must be a list of 1 to ${imagesMax} images`);
  }
  return list.map((item: unknown, index) => {
    const label = `manifest.json: image ${index}`;
    const record = requireObject(item, label);
    const config = record["Config"];
    if (typeof config !== "string") throw failure("invalid", `${label}: Config is missing`);
    return {
      config: archivePath(config),
      layers: requireStringList(record["Layers"] ?? [], `${label}: Layers`).map(archivePath),
      tags: requireStringList(record["RepoTags"] ?? [], `${label}: RepoTags`).map(normalizeTag),
    };
  });
}

/** Parses an OCI index.json or a nested index, and returns its manifests in order. */
export function parseIndex(bytes: Uint8Array, label: string): readonly IndexEntry[] {
  const record = requireObject(parseJson(bytes, label), label);
  const manifests = record["manifests"];
  if (!Array.isArray(manifests) || manifests.length === 0 || manifests.length > imagesMax) {
    throw failure("invalid", `${label}: manifests must be a list of 1 to ${imagesMax} entries`);
  }
  return manifests.map((item: unknown, index) =>
    parseDescriptor(item, `${label}: manifest ${index}`),
  );
}

/** Parses an OCI image manifest, or a Docker schema 2 manifest, which has the same structure. */
export function parseOciManifest(bytes: Uint8Array, label: string): OciManifest {
  const record = requireObject(parseJson(bytes, label), label);
  const layers = record["layers"];
  if (!Array.isArray(layers)) throw failure("invalid", `${label}: layers are missing`);
  return {
    config: parseDescriptor(record["config"], `${label}: config`),
    layers: layers.map((item: unknown, index) => parseDescriptor(item, `${label}: layer ${index}`)),
  };
}

/**
 * Distinguishes an index from an image manifest, even without a media type. Rejects schema 1
 * manifests, as Docker does.
 */
export function manifestKind(
  bytes: Uint8Array,
  mediaType: string,
  label: string,
): "index" | "manifest" {
  const record = requireObject(parseJson(bytes, label), label);
  const type = stringOr(record["mediaType"], mediaType);
  if (record["schemaVersion"] === 1 || type.includes("docker.distribution.manifest.v1+")) {
    throw failure(
      "invalid",
      `${label}: Docker Image manifest version 2, schema 1 is not supported; ask its author to push it again with a current version of Docker`,
    );
  }
  if (Array.isArray(record["manifests"])) return "index";
  if (record["config"] !== undefined && Array.isArray(record["layers"])) return "manifest";
  throw failure("invalid", `${label}: unsupported media type ${type || "(none)"}`);
}

/** Rejects registry artifacts that are not images, such as plugins, charts and attestations. */
export function checkImageTypes({ config, layers }: OciManifest): void {
  if (config.mediaType === "application/vnd.docker.plugin.v1+json") {
    throw failure("invalid", "it is a plugin, not an image");
  }
  for (const { mediaType } of [config, ...layers]) {
    if (!imageMediaTypePattern.test(mediaType)) {
      throw failure("invalid", `unsupported media type ${mediaType}`);
    }
  }
}

/** Checks an OCI layout's `oci-layout` file. */
export function checkLayout(bytes: Uint8Array): void {
  const version = requireObject(parseJson(bytes, "oci-layout"), "oci-layout")["imageLayoutVersion"];
  if (version !== "1.0.0") {
    throw failure("invalid", `oci-layout: version ${JSON.stringify(version)} is not 1.0.0`);
  }
}

/** Returns true if the descriptor refers to an index, which lists one manifest per platform. */
export function isIndex(item: IndexEntry): boolean {
  return (
    item.mediaType === "application/vnd.oci.image.index.v1+json" ||
    item.mediaType === "application/vnd.docker.distribution.manifest.list.v2+json"
  );
}

/**
 * Returns true if the entry is attached to an image, such as a build attestation, and is not an
 * image itself.
 */
export function isAttachment(item: IndexEntry): boolean {
  return item.annotations["vnd.docker.reference.type"] !== undefined;
}

/**
 * Returns the short reference in an index entry's annotations, or null. containerd's full name
 * takes precedence over the image-spec annotation.
 */
export function findReferenceAnnotation(item: IndexEntry): string | null {
  const fullName = item.annotations["io.containerd.image.name"];
  const refName = item.annotations["org.opencontainers.image.ref.name"];
  // `ref.name` is often just a tag, such as "latest", which does not identify a repository.
  if (fullName !== undefined) return normalizeTag(fullName);
  return refName?.includes(":") ? normalizeTag(refName) : null;
}

/** Normalizes a path inside an archive. Throws if it points outside the archive. */
export function archivePath(path: string): string {
  const parts = path.split("/").filter((part) => part !== "" && part !== ".");
  if (path.startsWith("/") || parts.includes("..") || parts.length === 0) {
    throw failure("invalid", `path ${JSON.stringify(path)} leaves the archive`);
  }
  return parts.join("/");
}

function normalizeTag(text: string): string {
  return familiarReference(withDefaultTag(parseReference(text)));
}

function parseDescriptor(value: unknown, label: string): IndexEntry {
  const record = requireObject(value, label);
  const digest = record["digest"];
  if (typeof digest !== "string" || !isDigest(digest)) {
    throw failure("invalid", `${label}: ${JSON.stringify(digest)} is not a sha256 digest`);
  }
  const size = record["size"];
  if (!Number.isSafeInteger(size) || (size as number) < 0) {
    throw failure("invalid", `${label}: size ${JSON.stringify(size)} is invalid`);
  }
  const annotations = optionalObject(record["annotations"], `${label}: annotations`) ?? {};
  const platform = optionalObject(record["platform"], `${label}: platform`);
  return {
    mediaType: stringOr(record["mediaType"], ""),
    digest,
    size: size as number,
    annotations: Object.fromEntries(
      Object.entries(annotations).map(([key, text]) => [key, String(text)]),
    ),
    platform:
      platform === null
        ? null
        : {
            os: stringOr(platform["os"], ""),
            architecture: stringOr(platform["architecture"], ""),
            variant: stringOr(platform["variant"], ""),
          },
  };
}
