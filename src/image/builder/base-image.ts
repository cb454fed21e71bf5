/** Images that a build begins with or copies from: those that are here, or their registry's. */
import type { BuildRequest } from "../../backend/builds.ts";
import type { RegistryBackend } from "../../backend/registry.ts";
import type { Image } from "../../model/image.ts";
import { platformProblem } from "../format/config.ts";
import type { ImageStore } from "../format/image-store.ts";
import { type Platform, parsePlatform, platformName } from "../format/platform.ts";
import {
  domainOfAddress,
  familiar,
  familiarName,
  parseReference,
  withDefaultTag,
} from "../format/reference.ts";
import type { BuildReport } from "./report.ts";

export interface BaseImageParts {
  readonly images: ImageStore;
  readonly pull: RegistryBackend["pull"];
  /** This node's. */
  readonly platform: Platform;
}

/** Finds the image, or pulls it. `platform`: `linux/arm64`; null: this node's. */
export async function baseImage(
  { images, pull, platform: own }: BaseImageParts,
  name: string,
  platform: string | null,
  request: BuildRequest,
  report: BuildReport,
): Promise<Image> {
  const found = images.find(name);
  const wanted = parsePlatform(platform ?? "", own);
  const fits = found !== null && platformProblem(found, name, wanted) === null;
  const { tag, digest } = parsed(name);
  const isId =
    found !== null &&
    digest === null &&
    tag === null &&
    !found.tags.includes(familiar(withDefaultTag(parsed(name))));
  const isPinned = digest !== null && (fits || digest === found?.id);
  if (found !== null && (isId || isPinned || (fits && !request.pulls))) return found;
  const reference = withDefaultTag(parseReference(name));
  const given = [...request.credentials].find(
    ([address]) => domainOfAddress(address) === reference.domain,
  );
  const credentials = given?.[1] ?? (await request.client?.credentials(reference.domain)) ?? null;
  // An image for another platform must not take the name from the image that this node runs.
  const isForeign = request.client !== null && platformName(wanted) !== platformName(own);
  let pulled = name;
  const withoutName = (id: string) => {
    pulled = id;
  };
  const lines = pull({
    ...(isForeign && { withoutName }),
    name: familiarName(reference),
    tag: reference.digest ?? reference.tag,
    platform,
    credentials,
    signal: request.signal,
  });
  for await (const line of lines) await report.line(line);
  return await images.get(pulled);
}

/** An id is no reference, and stands for nothing but itself. */
function parsed(name: string) {
  return /^(sha256:)?[0-9a-f]{12,64}$/.test(name)
    ? { domain: "", path: name, tag: null, digest: null }
    : parseReference(name);
}
