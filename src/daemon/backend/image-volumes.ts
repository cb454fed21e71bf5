/** Finds the `VOLUME` paths of an image without pulling it. */

import { localLookupMs } from "../../image/registry-client/limits.ts";
import type { LoginOptions } from "../../image/registry-client/logins.ts";
import { readBytes } from "../../io/http-client/read.ts";
import { failure } from "../../lib/errors.ts";
import type { DeclaredVolume } from "../../model/image-volumes.ts";
import { configBytesMax } from "../../specs/dockerfile/image-size.ts";
import { parseConfig } from "../../specs/image/config.ts";
import { listDeclaredVolumes } from "../../specs/image/declared-volumes.ts";
import { manifestKind, parseIndex, parseOciManifest } from "../../specs/image/manifest.ts";
import { isSwarmOnlyName } from "../../specs/image/origin.ts";
import { familiarReference, type Reference } from "../../specs/image/reference.ts";
import type { BlobSource } from "../../specs/image/registry.ts";
import { askRegistry, type ImageResolverOptions, withTimeout } from "./image-resolver.ts";

type Volumes = readonly DeclaredVolume[];
type Logins = Omit<LoginOptions, "openRepository">;

/** The number of digests whose result is remembered, so that a deployment asks no registry twice. */
const cachedImagesMax = 256;

/** The function asks this node, then the other managers, and then the registry. */
export function createVolumeLookup(
  options: ImageResolverOptions,
): (reference: Reference, logins: Logins) => Promise<Volumes> {
  const cache = new Map<string, Volumes>();
  return async (reference, logins) => {
    const name = familiarReference(reference);
    const volumes =
      cache.get(name) ??
      (await askSwarm(options, reference, logins.signal)) ??
      (await readFromRegistry(options, reference, logins));
    if (reference.digest !== null) cache.set(name, volumes);
    for (const oldest of cache.keys()) if (cache.size > cachedImagesMax) cache.delete(oldest);
    return volumes;
  };
}

async function askSwarm(
  { images, peers, named, clock }: ImageResolverOptions,
  reference: Reference,
  signal: AbortSignal,
): Promise<Volumes | null> {
  const name = familiarReference(reference);
  const image = images.find(name) ?? (reference.digest && images.find(reference.digest));
  if (image) return listDeclaredVolumes(image);
  const askManagers = async (limited: AbortSignal) => {
    const pinned = reference.digest ?? (await named(name, limited, ""))?.id;
    if (pinned === undefined || peers === undefined) return null;
    for await (const { source, digest } of peers(pinned, limited)) {
      return await readVolumes(source, digest, limited);
    }
    return null;
  };
  return await withTimeout(clock, localLookupMs, signal, askManagers).catch(() => {
    // The registry may still have the image.
    signal.throwIfAborted();
    return null;
  });
}

async function readFromRegistry(
  options: ImageResolverOptions,
  reference: Reference,
  logins: Logins,
): Promise<Volumes> {
  const { domain, digest, tag } = reference;
  if (isSwarmOnlyName(reference)) throw failure("not-found", "no manager has it");
  if (options.client.isUnreachable(domain))
    throw failure("unavailable", `${domain} does not respond`);
  return await askRegistry(options, reference, logins, false, (repository, limited) =>
    readVolumes(repository.forLookups(), digest ?? tag ?? "", limited),
  );
}

/** The platforms of an image come from one Dockerfile, so the first for Linux stands for all. */
export async function readVolumes(
  source: BlobSource,
  reference: string,
  signal: AbortSignal,
): Promise<Volumes> {
  let { bytes, descriptor } = await source.manifest(reference, signal);
  if (manifestKind(bytes, descriptor.mediaType, "its manifest") === "index") {
    const entry = parseIndex(bytes, "its index").find(({ platform }) => platform?.os === "linux");
    if (entry === undefined) throw failure("not-found", "it has no variant for Linux");
    ({ bytes } = await source.manifest(entry.digest, signal));
  }
  const { config } = parseOciManifest(bytes, "its manifest");
  const label = `configuration ${config.digest}`;
  const content = await readBytes(await source.blob(config, 0, signal), configBytesMax, label);
  return listDeclaredVolumes(parseConfig(content, label));
}
