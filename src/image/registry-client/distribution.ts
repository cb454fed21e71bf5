/** Resolves a tag or digest to its manifest descriptor and supported platforms. */

import { readText } from "../../io/http-client/read.ts";
import { parseLimitedJson } from "../../lib/json-limits.ts";
import type { Distribution, Platform } from "../../model/registry.ts";
import { configBytesMax } from "../../specs/dockerfile/image-size.ts";
import { requireObject, stringOr } from "../../specs/image/json.ts";
import { parseIndex, parseOciManifest } from "../../specs/image/manifest.ts";
import type { BlobSource } from "../../specs/image/registry.ts";
import { isIndexType } from "./media-type.ts";

export async function inspectDistribution(
  source: BlobSource,
  reference: string,
  signal: AbortSignal,
): Promise<Distribution> {
  const { descriptor, bytes } = await source.manifest(reference, signal);
  const platforms = isIndexType(descriptor.mediaType)
    ? parseIndex(bytes, `index ${descriptor.digest}`).map(({ platform }) => platform)
    : [await fetchPlatform(source, bytes, signal)];
  return {
    descriptor,
    // Attachments such as build attestations have the platform unknown/unknown.
    platforms: platforms.flatMap((platform) => (isKnown(platform) ? [platform] : [])),
  };
}

function isKnown(platform: Platform | null): platform is Platform {
  return platform !== null && platform.os !== "unknown" && platform.os !== "";
}

/** Reads the platform of a single-platform image from its configuration. */
async function fetchPlatform(
  source: BlobSource,
  manifest: Uint8Array,
  signal: AbortSignal,
): Promise<Platform> {
  const { config } = parseOciManifest(manifest, "the manifest");
  const label = `configuration ${config.digest}`;
  const text = await readText(await source.blob(config, 0, signal), configBytesMax, label);
  const json = requireObject(parseLimitedJson(text, label), label);
  const field = (name: string) => stringOr(json[name], "");
  return { os: field("os"), architecture: field("architecture"), variant: field("variant") };
}
