/**
 * Remembers the latest image of a source whose base images are the swarm's own. That image stays in use
 * if a base image is lost, even if another manager still has an older one of the same name.
 */
import { ShoalError } from "../../../lib/errors.ts";
import { getNamedAt } from "../../../specs/image/tag-meaning.ts";
import type { NamedImage } from "../../../wire/session.ts";
import { listHolders } from "../control/nodes.ts";
import { computeBaseKey } from "../digests.ts";
import { ask, copyMsMax, findImages, findOn, type HeldImage, type Nodes } from "./holders.ts";

export interface ImageNames {
  /** Looks up a name on the managers. */
  findImage(name: string, platform: string, signal: AbortSignal): Promise<NamedImage | null>;
}

export interface Base {
  readonly tag: string;
  /** The key that names the latest image that was made from this tag, with the tag's time. */
  readonly key: string;
  /** When the managers' image got the tag, or 0 if they have none of their own. */
  readonly namedAt: number;
}

/** `target` is the image that is made from the tags. */
export async function describeBases(
  host: ImageNames,
  target: Parameters<typeof computeBaseKey>[0],
  tags: readonly string[],
  signal: AbortSignal,
): Promise<readonly Base[]> {
  const bases: Base[] = [];
  for (const tag of tags) {
    const image = await host.findImage(tag, `linux/${target.architecture}`, signal);
    const namedAt = image?.isOwn ? getNamedAt(image) : 0;
    bases.push({ tag, key: computeBaseKey(target, tag), namedAt });
  }
  return bases;
}

/**
 * Returns the latest image of a source if one of its base images is lost, and none has changed.
 * `key` is the one that the source has without them.
 */
export async function findImageOfLostBase(
  nodes: Nodes,
  key: string,
  bases: readonly Base[],
  signal: AbortSignal,
): Promise<HeldImage | null> {
  const [latest, ...records] = await findImages(nodes, [key, ...listKeys(bases)], signal);
  if (!latest) return null;
  const changes = bases.map(({ namedAt }, index) => {
    const record = records[index];
    return namedAt - (record?.imageId === latest.imageId ? (record.keyTime ?? 0) : 0);
  });
  return Math.min(...changes) < 0 && Math.max(...changes) <= 0 ? latest : null;
}

/** Returns the base images that are older than the ones that the latest image was made from. */
export async function listOlderBases(
  nodes: Nodes,
  bases: readonly Base[],
  signal: AbortSignal,
): Promise<readonly Base[]> {
  if (bases.length === 0) return [];
  const records = await findImages(nodes, listKeys(bases), signal);
  return bases.filter(
    ({ namedAt }, index) => namedAt > 0 && namedAt < (records[index]?.keyTime ?? 0),
  );
}

/**
 * Records the image as the latest one, on each node that has the source's key. A node that fails keeps
 * its records until the next call.
 */
export async function recordLatest(
  nodes: Nodes,
  image: HeldImage & { readonly name: string },
  key: string,
  bases: readonly Base[],
  signal: AbortSignal,
): Promise<void> {
  const own = bases.filter(({ namedAt }) => namedAt > 0);
  const keys = [key, ...listKeys(own)];
  const keyTimes = Object.fromEntries(own.map((base) => [base.key, base.namedAt]));
  const records = listHolders(nodes.view()).map(async (node) => {
    const found = await findOn(nodes, node, keys, signal);
    const isCurrent = keys.every(
      (one, index) => found[index]?.id === image.imageId && found[index].keyTime === keyTimes[one],
    );
    if (isCurrent || !found[0]) return;
    try {
      await ask(nodes, node, { ...image, type: "hold", keys, keyTimes }, copyMsMax, signal);
    } catch (error) {
      signal.throwIfAborted();
      if (!(error instanceof ShoalError)) throw error;
    }
  });
  await Promise.all(records);
}

function listKeys(bases: readonly Base[]): readonly string[] {
  return bases.map(({ key }) => key);
}
