/**
 * Resolves the images named by FROM and COPY --from, using the local store or pulling from a
 * registry.
 */
import type { BuildRequest } from "../../backend/builds.ts";
import type { RegistryBackend } from "../../backend/registry.ts";
import type { Image } from "../../model/image.ts";
import { platformProblem } from "../../specs/image/config.ts";
import type { ImageStore } from "../../specs/image/image-store.ts";
import { type Platform, parsePlatform, platformName } from "../../specs/image/platform.ts";
import {
  familiarName,
  familiarReference,
  parseReference,
  parseRegistryDomain,
  withDefaultTag,
} from "../../specs/image/reference.ts";
import type { BuildReport } from "./report.ts";

export interface BaseImageDependencies {
  readonly images: ImageStore;
  readonly pull: RegistryBackend["pull"];
  /** The platform of this node. */
  readonly platform: Platform;
}

/**
 * Returns the local image, or pulls it. `platform` is a name such as `linux/arm64`, or null for
 * this node's platform.
 */
export async function resolveBaseImage(
  { images, pull, platform: nodePlatform }: BaseImageDependencies,
  name: string,
  platform: string | null,
  request: BuildRequest,
  report: BuildReport,
): Promise<Image> {
  if (request.resolveImage !== undefined)
    return await images.get(await request.resolveImage(name, platform, request.signal));
  const localImage = images.find(name);
  const requestedPlatform = parsePlatform(platform ?? "", nodePlatform);
  const matchesPlatform =
    localImage !== null && platformProblem(localImage, name, requestedPlatform) === null;
  const { tag, digest } = parseNameOrId(name);
  const isId =
    localImage !== null &&
    digest === null &&
    tag === null &&
    !localImage.tags.includes(familiarReference(withDefaultTag(parseNameOrId(name))));
  const isPinned = digest !== null && (matchesPlatform || digest === localImage?.id);
  if (localImage !== null && (isId || isPinned || (matchesPlatform && !request.alwaysPull)))
    return localImage;
  const reference = withDefaultTag(parseReference(name));
  const credentialsEntry = [...request.credentials].find(
    ([address]) => parseRegistryDomain(address) === reference.domain,
  );
  const credentials =
    credentialsEntry?.[1] ?? (await request.client?.credentials(reference.domain)) ?? null;
  // An image for another platform is pulled untagged, so that it does not replace the image that
  // this node runs under the same tag.
  const isOtherPlatform =
    request.client !== null && platformName(requestedPlatform) !== platformName(nodePlatform);
  let pulledReference = name;
  const onUntaggedImage = (id: string) => {
    pulledReference = id;
  };
  const lines = pull({
    ...(isOtherPlatform && { withoutName: onUntaggedImage }),
    name: familiarName(reference),
    tag: reference.digest ?? reference.tag,
    platform,
    credentials,
    signal: request.signal,
  });
  for await (const line of lines) await report.line(line);
  return await images.get(pulledReference);
}

/** Parses an image name. An image ID is not a reference, so it gets no domain, tag or digest. */
function parseNameOrId(name: string) {
  return /^(sha256:)?[0-9a-f]{12,64}$/.test(name)
    ? { domain: "", path: name, tag: null, digest: null }
    : parseReference(name);
}
