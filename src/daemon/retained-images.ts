/** Finds the images that a prune must keep, because the swarm uses them and cannot get them again. */
import { findImageNeeds, type KeepImage, readImageNeeds } from "../image/collection/image-needs.ts";
import { requestUsedImages } from "../io/cluster/client.ts";
import type { Clock } from "../lib/clock.ts";
import { errorMessage, failure, ShoalError } from "../lib/errors.ts";
import type { Log } from "../lib/log.ts";
import { eachInSteps } from "../lib/steps.ts";
import { runInSlices } from "../lib/time-slices.ts";
import type { SwarmNode } from "../membership/swarm-node.ts";
import type { ImageStore } from "../specs/image/image-store.ts";
import { isImageId, isOnlyPulled, listLocalKeys } from "../specs/image/retention.ts";
import type { NamedImage } from "../wire/session.ts";
import {
  imageKeysMax,
  type OldImagesReply,
  type OldImagesRequest,
  type UsedImagesReply,
  type UsedImagesRequest,
} from "../wire/used-images.ts";
import { serveOldImages } from "./housekeeping/old-revisions.ts";

/** The time in which a worker looks for the managers' copies. It keeps the images that remain. */
const lookupsMsMax = 20_000;

export interface RetentionOptions {
  readonly images: Pick<ImageStore, "list">;
  readonly swarm: () => Pick<SwarmNode, "managerOrNull" | "askManagers" | "state">;
  readonly findOnManagers: (reference: string, signal: AbortSignal) => Promise<NamedImage | null>;
  readonly log: Log;
}

/**
 * Returns image IDs. A manager reads its own store, so that pruning works without a quorum. A worker
 * asks a manager, and does not keep an image that it can fetch from one, unless it has the
 * swarm's second copy.
 */
export async function listRetainedImages(options: RetentionOptions): Promise<ReadonlySet<string>> {
  const swarm = options.swarm();
  const images = await options.images.list();
  const ids = new Map<string, string>();
  await runInSlices(
    eachInSteps(images, (image) => {
      for (const key of listLocalKeys(image)) ids.set(key, image.id);
    }),
  );
  const store = swarm.managerOrNull()?.store;
  // The store of a newly promoted manager is empty until the leader has sent the log.
  if (store !== undefined && store.view().table("clusters").size > 0) {
    const uses = await runInSlices(findImageNeeds(store, new Set(ids.keys()), null));
    return new Set(uses.flatMap(({ key }) => ids.get(key) ?? []));
  }
  try {
    return await listOnlyCopies(options, ids, await askForUses(swarm, [...ids.keys()]));
  } catch (error) {
    if (!(error instanceof ShoalError)) throw error;
    options.log.warn(
      { error: errorMessage(error) },
      "no manager reported which images the services use; keeping the images that were not pulled from a registry",
    );
    return new Set(images.filter((image) => !isOnlyPulled(image)).map(({ id }) => id));
  }
}

/** Handles a UsedImagesRequest or an OldImagesRequest on a manager. */
export async function serveImageQuestion(
  swarm: Pick<SwarmNode, "manager">,
  body: unknown,
  peer: { readonly nodeId: string; readonly keep: KeepImage; readonly clock: Clock },
): Promise<UsedImagesReply | OldImagesReply> {
  const { keys, oldRevisions } = (body ?? {}) as Partial<Record<keyof OldImagesRequest, unknown>>;
  if (oldRevisions !== "list" && oldRevisions !== "give-up")
    return await serveUsedImages(swarm, body, peer.keep);
  const request = { keys: readKeys(keys), oldRevisions } as const;
  return await serveOldImages(swarm.manager(), request, peer.nodeId, peer.clock);
}

export async function serveUsedImages(
  swarm: Pick<SwarmNode, "manager">,
  body: unknown,
  keep: KeepImage | null = null,
): Promise<UsedImagesReply> {
  const { keys, asksToKeep } = (body ?? {}) as Partial<Record<keyof UsedImagesRequest, unknown>>;
  const wanted = new Set(readKeys(keys));
  const promise = asksToKeep === true ? keep : null;
  return { uses: await readImageNeeds(swarm.manager(), wanted, promise, runInSlices) };
}

function readKeys(keys: unknown): readonly string[] {
  if (!Array.isArray(keys) || keys.length > imageKeysMax || keys.some((k) => typeof k !== "string"))
    throw failure("invalid", `a request for used images needs at most ${imageKeysMax} keys`);
  return keys;
}

/** Returns no uses outside a swarm. */
async function askForUses(
  swarm: Pick<SwarmNode, "askManagers">,
  allKeys: readonly string[],
): Promise<UsedImagesReply["uses"]> {
  const replies: UsedImagesReply["uses"][] = [];
  for (let start = 0; start < allKeys.length; start += imageKeysMax) {
    const keys = allKeys.slice(start, start + imageKeysMax);
    const reply = await swarm.askManagers((address, identity) =>
      requestUsedImages(address, identity, { keys }),
    );
    replies.push(reply?.uses ?? []);
  }
  return replies.flat();
}

async function listOnlyCopies(
  { findOnManagers, swarm }: RetentionOptions,
  ids: ReadonlyMap<string, string>,
  uses: UsedImagesReply["uses"],
): Promise<ReadonlySet<string>> {
  const deadline = AbortSignal.timeout(lookupsMsMax);
  const retained = new Set<string>();
  for (const { key, reference, secondNodeId } of uses) {
    const id = ids.get(key);
    if (id === undefined || retained.has(id)) continue;
    // A task does not fetch an image that its spec names by ID alone.
    const isSecondCopy = secondNodeId !== undefined && secondNodeId === swarm().state()?.nodeId;
    const canFetch = !isImageId(reference) && !isSecondCopy && !deadline.aborted;
    const copy = canFetch ? await findOnManagers(reference, deadline).catch(() => null) : null;
    if (copy?.id !== id) retained.add(id);
  }
  return retained;
}
