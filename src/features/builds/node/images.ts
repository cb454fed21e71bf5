/** Brings base images and built images to this node, from registries and from other nodes. */

import type { RegistryClient } from "../../../image/registry-client/client.ts";
import { tryLogins } from "../../../image/registry-client/logins.ts";
import { Repository } from "../../../image/registry-client/repository.ts";
import { isDiskFull } from "../../../io/files/disk-full.ts";
import { say } from "../../../lib/advice.ts";
import { errorMessage, failure, ShoalError } from "../../../lib/errors.ts";
import { type CopyKind, NoRoom } from "../../../model/disk-reserve.ts";
import { readRegistryAuth } from "../../../model/registry-auth.ts";
import type { RegistryLoginSpec } from "../../../model/registry-login.ts";
import { platformProblem } from "../../../specs/image/config.ts";
import type { ImageStore } from "../../../specs/image/image-store.ts";
import { isFromRegistry } from "../../../specs/image/origin.ts";
import { type Platform, parsePlatform, platformName } from "../../../specs/image/platform.ts";
import {
  familiarName,
  familiarReference,
  parseReference,
  withDefaultTag,
} from "../../../specs/image/reference.ts";
import type { BlobSource } from "../../../specs/image/registry.ts";
import type { BaseImageQuery, BaseImageReply, BuildJob } from "../model/messages.ts";

export interface ImageSupply {
  readonly images: ImageStore;
  readonly client: RegistryClient;
  readonly platform: Platform;
  /** Yields those of the nodes that have the image, and then the managers that have it. */
  findPeers(
    imageId: string,
    nodeIds: readonly string[],
    signal: AbortSignal,
    onRefused?: (error: ShoalError) => void,
    copy?: CopyKind,
  ): AsyncIterable<{ readonly digest: string; readonly source: BlobSource }>;
  /** Returns true if the error of a pull shows that this node has no route to the registry. */
  needsRelay(error: unknown): boolean;
}

export interface BaseImageContext {
  readonly job: BuildJob;
  ask(query: BaseImageQuery): Promise<BaseImageReply>;
  print(text: string): Promise<void>;
  readonly signal: AbortSignal;
}

/**
 * Fetches an image by its ID, unless this node has it. It is unpacked only when something uses it.
 * Throws NoRoom if it does not fit above the disk's reserve.
 */
export async function fetchImage(
  { images, findPeers }: ImageSupply,
  image: { readonly name: string; readonly imageId: string; readonly holders: readonly string[] },
  signal: AbortSignal,
  copy?: CopyKind,
): Promise<void> {
  const { name, imageId, holders } = image;
  if (images.collection.keep(imageId) === imageId) return;
  let reason = "no node that has it is reachable";
  const onRefused = ({ message }: ShoalError) => {
    reason = message;
  };
  for await (const { digest, source } of findPeers(imageId, holders, signal, onRefused, copy)) {
    try {
      const options = { platform: null, signal, isOwn: true, isForTask: true, isCopy: true };
      for await (const _line of images.pull(`${name}@${digest}`, source, options));
      return;
    } catch (error) {
      signal.throwIfAborted();
      if (!(error instanceof ShoalError) || error instanceof NoRoom || isDiskFull(error))
        throw error;
      reason = errorMessage(error);
    }
  }
  throw failure("unavailable", `fetching the image ${name}: ${reason}`);
}

/** Pulls an image, and returns its ID. Garbage collection may remove it like the image of a task. */
export async function pullImage(
  { images, client }: Pick<ImageSupply, "images" | "client">,
  { name, platform }: Pick<BaseImageQuery, "name" | "platform">,
  access: Pick<BuildJob, "credentials"> & { readonly logins: readonly RegistryLoginSpec[] },
  { signal, setsTag }: { readonly signal: AbortSignal; readonly setsTag: boolean },
): Promise<string> {
  const reference = parseReference(name);
  const header = new Map(Object.entries(access.credentials)).get(reference.domain);
  let pulled = name;
  const withoutName = (imageId: string) => {
    pulled = imageId;
  };
  const options = { platform, signal, isForTask: true, ...(!setsTag && { withoutName }) };
  await tryLogins(
    {
      credentials: header === undefined ? null : readRegistryAuth(header),
      findLogins: async () => access.logins,
      openRepository: (credentials) => new Repository(client, reference, credentials, images),
      signal,
    },
    async (repository) => {
      for await (const _line of images.pull(name, repository, options));
    },
  );
  return (await images.get(pulled)).id;
}

/** Returns the ID of a base image: the managers' copy, this node's, or the registry's. */
export async function resolveBaseImage(
  supply: ImageSupply,
  { job, ask, print, signal }: BaseImageContext,
  text: string,
  requestedPlatform: string | null,
): Promise<string> {
  const reference = withDefaultTag(parseReference(text));
  if (familiarName(reference) === "sha256") {
    throw failure("invalid", `base image ${text}: a build on the swarm needs a name, not an ID`);
  }
  const name = familiarReference(reference);
  const wanted = parsePlatform(requestedPlatform ?? "", supply.platform);
  const query = { type: "base-image", name, platform: platformName(wanted) } as const;
  const fetchFromManagers = async (imageId: string) => {
    await fetchImage(supply, { name: familiarName(reference), imageId, holders: [] }, signal);
    return imageId;
  };
  const { imageId, mayUseOwn, logins } = await ask({ ...query, isRelayed: false });
  if (imageId !== null) return await fetchFromManagers(imageId);
  const local = supply.images.find(name);
  if (local !== null && platformProblem(local, name, wanted) === null) {
    const isUsable = isFromRegistry(local, reference) ? !job.alwaysPull : mayUseOwn;
    if (isUsable) return local.id;
  }
  await print(`pulling ${name}\n`);
  // The tag stays with an image that was loaded, and with the one that this node can run.
  const setsTag =
    wanted.architecture === supply.platform.architecture &&
    (local === null || isFromRegistry(local, reference));
  try {
    const access = { credentials: job.credentials, logins };
    return await pullImage(supply, query, access, { signal, setsTag });
  } catch (error) {
    const relayed = supply.needsRelay(error) ? await ask({ ...query, isRelayed: true }) : null;
    if (relayed?.imageId) return await fetchFromManagers(relayed.imageId);
    if (!(error instanceof ShoalError) || signal.aborted) throw error;
    const hint = name.includes("/") ? "" : "; if no registry has this image, load it on a manager";
    throw failure(error.code, say`pulling the base image ${name}: ${error.advice}${hint}`, error);
  }
}
