/**
 * Remembers the latest image of a source whose base images are the swarm's own. That image stays in use
 * if a base image is lost, even if another manager still has an older one of the same name.
 */
import { ShoalError } from "../../../lib/errors.ts";
import { getNamedAt } from "../../../specs/image/tag-meaning.ts";
import type { NamedImage } from "../../../wire/session.ts";
import { listHolders } from "../control/nodes.ts";
import { ask, copyMsMax, findImages, findOn, type HeldImage, type Nodes } from "./holders.ts";

export interface ImageNames {
  /** Looks up a name on the managers. */
  findImage(name: string, platform: string, signal: AbortSignal): Promise<NamedImage | null>;
}

export interface Bases {
  /** The key that the source has without its base images. */
  readonly key: string;
  /** When one of them last got its name. */
  readonly namedAt: number;
}

/** Returns 0 if the managers have none of the images. */
export async function findLastNaming(
  host: ImageNames,
  tags: readonly string[],
  architecture: string | null,
  signal: AbortSignal,
): Promise<number> {
  let namedAt = 0;
  for (const tag of tags) {
    const image = await host.findImage(tag, `linux/${architecture}`, signal);
    if (image !== null) namedAt = Math.max(namedAt, getNamedAt(image));
  }
  return namedAt;
}

/** Returns the latest image of the source, if it has a later base image than the managers have now. */
export async function findImageOfLostBase(
  nodes: Nodes,
  { key, namedAt }: Bases,
  signal: AbortSignal,
): Promise<HeldImage | null> {
  const [latest] = await findImages(nodes, [key], signal);
  return latest && namedAt < (latest.basesNamedAt ?? 0) ? latest : null;
}

/**
 * Records the image as the latest one of its source, on each node that has the key. A node that fails
 * keeps its record until the next call.
 */
export async function recordLatest(
  nodes: Nodes,
  image: HeldImage & { readonly name: string },
  { key, namedAt }: Bases,
  signal: AbortSignal,
): Promise<void> {
  const request = { ...image, type: "hold", keys: [key], basesNamedAt: namedAt } as const;
  const records = listHolders(nodes.view()).map(async (node) => {
    const [found] = await findOn(nodes, node, [key], signal);
    if (!found || (found.id === image.imageId && found.basesNamedAt === namedAt)) return;
    try {
      await ask(nodes, node, request, copyMsMax, signal);
    } catch (error) {
      signal.throwIfAborted();
      if (!(error instanceof ShoalError)) throw error;
    }
  });
  await Promise.all(records);
}
