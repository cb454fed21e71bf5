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

/** A record can be on the image of an old revision, which must remain free to be removed. */
const onlyReads = { onlyReads: true } as const;

export interface ImageNames {
  /** Looks up a name on the managers. */
  findImage(name: string, platform: string, signal: AbortSignal): Promise<NamedImage | null>;
}

export interface Base {
  readonly tag: string;
  /** The key that records the latest naming of the tag that the stack has used. */
  readonly key: string;
  /** When the managers' image got the tag, or 0 if they have none of their own. */
  readonly namedAt: number;
}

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
 * `olderBases` are the tags that now name an older image than the stack has used. `kept` is the latest
 * image of the source, if a base image is lost and none has changed since. `key` is the one that the
 * source has without them.
 */
export async function checkBases(
  nodes: Nodes,
  key: string,
  bases: readonly Base[],
  signal: AbortSignal,
): Promise<{ readonly kept: HeldImage | null; readonly olderBases: readonly string[] }> {
  const keys = [key, ...bases.map((base) => base.key)];
  const [latest = null, ...records] = await findImages(nodes, keys, signal, onlyReads);
  const lost = bases.filter(({ namedAt }, index) => namedAt < (records[index]?.keyTime ?? 0));
  const isKept = lost.length > 0 && getLastNaming(bases) <= (latest?.keyTime ?? 0);
  return {
    kept: isKept ? ((await findImages(nodes, [key], signal))[0] ?? null) : null,
    olderBases: lost.flatMap(({ tag, namedAt }) => (namedAt > 0 ? tag : [])),
  };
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
  const lastNaming = getLastNaming(bases);
  const keys = [key, ...bases.map((base) => base.key)];
  const updates = listHolders(nodes.view()).map(async (node) => {
    const [latest, ...records] = await findOn(nodes, node, keys, signal, onlyReads);
    const getTime = (index: number) => records[index]?.keyTime ?? 0;
    const isCurrent =
      latest?.id === image.imageId &&
      latest.keyTime === lastNaming &&
      bases.every(({ namedAt }, index) => namedAt <= getTime(index));
    if (!latest || isCurrent) return;
    // The records move to the latest image, which outlasts the others.
    const times = bases
      .map(({ key, namedAt }, index) => [key, Math.max(namedAt, getTime(index))] as const)
      .filter(([, time]) => time > 0);
    const keyTimes = Object.fromEntries([[key, lastNaming], ...times]);
    const request = { ...image, type: "hold", keys: Object.keys(keyTimes), keyTimes } as const;
    try {
      await ask(nodes, node, request, copyMsMax, signal);
    } catch (error) {
      signal.throwIfAborted();
      if (!(error instanceof ShoalError)) throw error;
    }
  });
  await Promise.all(updates);
}

function getLastNaming(bases: readonly Base[]): number {
  return Math.max(0, ...bases.map(({ namedAt }) => namedAt));
}
