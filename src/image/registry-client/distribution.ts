/** Resolves a tag or digest: its manifest, and the platforms that it is for. */

import { parseLimitedJson } from "../../lib/json-limits.ts";
import type { Distribution, Platform } from "../../model/registry.ts";
import { configBytesMax } from "../dockerfile/image-size.ts";
import { recordOf, stringOr } from "../format/json.ts";
import { parseIndex, parseOciManifest } from "../format/manifest.ts";
import type { BlobSource } from "../format/registry.ts";
import { readText } from "./http/read.ts";
import { isIndexType } from "./media-type.ts";

export async function distributionOf(
  source: BlobSource,
  reference: string,
  signal: AbortSignal,
): Promise<Distribution> {
  const { descriptor, bytes } = await source.manifest(reference, signal);
  const platforms = isIndexType(descriptor.mediaType)
    ? parseIndex(bytes, `index ${descriptor.digest}`).map(({ platform }) => platform)
    : [await platformOf(source, bytes, signal)];
  return {
    descriptor,
    // Attachments of an image, such as its build record, have the platform unknown/unknown.
    platforms: platforms.flatMap((one) => (isKnown(one) ? [one] : [])),
  };
}

function isKnown(platform: Platform | null): platform is Platform {
  return platform !== null && platform.os !== "unknown" && platform.os !== "";
}

/** A single image says its platform in its configuration. */
async function platformOf(
  source: BlobSource,
  manifest: Uint8Array,
  signal: AbortSignal,
): Promise<Platform> {
  const { config } = parseOciManifest(manifest, "the manifest");
  const what = `configuration ${config.digest}`;
  const text = await readText(await source.blob(config, 0, signal), configBytesMax, what);
  const json = recordOf(parseLimitedJson(text, what), what);
  const field = (name: string) => stringOr(json[name], "");
  return { os: field("os"), architecture: field("architecture"), variant: field("variant") };
}
