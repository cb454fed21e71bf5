/** Saves the images that the swarm uses and that no registry has. */
import { errorMessage, ShoalError } from "../../../lib/errors.ts";
import type { Digest } from "../../../specs/image/content-store.ts";
import {
  familiarName,
  familiarReference,
  parseReference,
  withDefaultTag,
} from "../../../specs/image/reference.ts";
import type { BlobSource } from "../../../specs/image/registry.ts";
import { isImageId } from "../../../specs/image/retention.ts";
import { ResticError } from "../../volumes/backup/adapters/restic-errors.ts";
import type { SwarmIdentity } from "../../volumes/model/backup-snapshot.ts";
import { backedUpImagesMax } from "../model/limits.ts";
import { type ImageSnapshot, writeImageTags } from "../model/snapshots.ts";
import type { SwarmRepository } from "../repository/swarm-repository.ts";
import { prepareArchive } from "./image-archive.ts";

/** The image stores of the swarm's nodes. */
export interface SwarmImages {
  /** Asks the managers. `isOwn` is true if the image was built or loaded in the swarm. */
  find(
    reference: string,
    signal: AbortSignal,
  ): Promise<{ readonly id: string; readonly isOwn?: boolean } | null>;
  /** Yields the nodes that have a manifest or an image ID, each with the digest of its manifest. */
  open(
    reference: string,
    digest: Digest,
    signal: AbortSignal,
  ): AsyncIterable<{ readonly digest: Digest; readonly source: BlobSource }>;
}

export interface ImageBackup {
  readonly images: SwarmImages;
  readonly repository: SwarmRepository;
  readonly swarm: SwarmIdentity;
  /** The complete snapshots of earlier backups, oldest first. */
  readonly saved: readonly ImageSnapshot[];
  /** Returns the digest under which the built-in registry has a reference. It is lost with the swarm. */
  readonly findHosted: (reference: string) => Digest | null;
  readonly signal: AbortSignal;
}

export interface SavedImages {
  /** The snapshots, in the order of loading. */
  readonly ids: readonly string[];
  readonly problems: readonly string[];
  /** The references that no node has. A registry probably has them. */
  readonly unknown: readonly string[];
}

/** `references` begins with the most important ones, which are loaded last and so keep their tags. */
export async function saveImages(
  references: readonly string[],
  backup: ImageBackup,
): Promise<SavedImages> {
  const [ids, problems, unknown]: [string[], string[], string[]] = [[], [], []];
  for (const reference of references) {
    if (ids.length === backedUpImagesMax) {
      problems.push(`it has only the first ${backedUpImagesMax} images`);
      break;
    }
    try {
      const result = await saveImage(reference, backup);
      if (result === "unknown") unknown.push(reference);
      else if (result !== "in-registry") ids.push(result.id);
    } catch (error) {
      backup.signal.throwIfAborted();
      if (!(error instanceof ShoalError) || error instanceof ResticError) throw error;
      problems.push(`it lacks image ${reference}: ${errorMessage(error)}`);
    }
  }
  return { ids: ids.reverse(), problems, unknown };
}

async function saveImage(
  reference: string,
  { images, repository, swarm, saved, findHosted, signal }: ImageBackup,
): Promise<{ readonly id: string } | "in-registry" | "unknown"> {
  const pin = isImageId(reference) ? null : parseReference(reference).digest;
  const earlier = saved.findLast((snapshot) => snapshot.reference === reference);
  if (pin !== null && earlier !== undefined) return earlier;
  const hosted = findHosted(reference);
  const named = hosted === null ? await images.find(reference, signal) : null;
  // No registry resolves an image ID, wherever the image came from.
  if (named !== null && named.isOwn !== true && named.id !== pin) return "in-registry";
  const digest = hosted ?? pin ?? named?.id;
  if (digest === undefined) return earlier ?? "unknown";
  const same = saved.findLast((one) => one.reference === reference && one.digest === digest);
  if (same !== undefined) return same;
  let lastError: unknown = null;
  for await (const found of images.open(reference, digest, signal)) {
    try {
      const archive = await prepareArchive(found.source, found.digest, signal);
      if (hosted === null && named === null && !archive.hasId(digest)) return "in-registry";
      const tags = writeImageTags({ swarm, reference, digest, sizeBytes: archive.sizeBytes });
      const name = chooseTag(reference, archive.hasId(digest));
      return { id: await repository.writeImage(() => archive.open(name, digest), tags) };
    } catch (error) {
      if (!(error instanceof ShoalError) || error instanceof ResticError) throw error;
      lastError = error;
    }
  }
  if (lastError !== null) throw lastError;
  if (hosted === null && named === null) return "unknown";
  throw new ShoalError("not-found", "no node has sent it");
}

/** A node records the digest of a loaded image only under a repository in which it has a tag. */
function chooseTag(reference: string, isPinnedById: boolean): string | null {
  if (/^(?:sha256:)?[0-9a-f]{64}$/.test(reference)) return null;
  const parsed = parseReference(reference);
  if (parsed.digest === null || parsed.tag !== null) {
    return familiarReference(withDefaultTag({ ...parsed, digest: null }));
  }
  return isPinnedById ? null : `${familiarName(parsed)}:restored-${parsed.digest.slice(7, 19)}`;
}
