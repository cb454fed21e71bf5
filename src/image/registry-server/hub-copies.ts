/** Docker Hub behind this node's registry: what clients ask for comes by the client that pulls images, and is kept for the next ones. */

import { after, type InstantMs } from "../../lib/clock.ts";
import { messageOf, ShoalError } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import type { Digest } from "../format/content-store.ts";
import type { BlobSource } from "../format/registry.ts";
import {
  type HostedRepository,
  isRegistryDigest,
  readManifest,
  type StoredBlob,
  type StoredManifest,
  withManifest,
} from "../format/repository.ts";
import { digestOf } from "../store/content/content-store.ts";
import { hubAnswerMs, hubFreshMs, usedStepMs } from "./limits.ts";
import { type BlobParts, bringBlob } from "./named-blobs.ts";
import type { Origin } from "./registry.ts";

export interface HubCopiesOptions extends BlobParts {
  /** A repository of Docker Hub. */
  readonly source: (name: string) => BlobSource;
  readonly log: Log;
  /** Ends what is under way. */
  readonly signal: AbortSignal;
}

export class HubCopies implements Origin {
  readonly #options: HubCopiesOptions;
  /** Manifests that were just asked for: a client asks twice, and the nodes of one service together. */
  readonly #fresh = new Map<
    string,
    { readonly until: InstantMs; readonly found: Promise<StoredManifest | null> }
  >();

  constructor(options: HubCopiesOptions) {
    this.#options = options;
  }

  manifest(name: string, reference: string): Promise<StoredManifest | null> {
    const now = this.#options.clock.now();
    for (const [key, { until }] of this.#fresh) if (until <= now) this.#fresh.delete(key);
    const key = `${name} ${reference}`;
    const known = this.#fresh.get(key);
    if (known !== undefined) return known.found;
    const found = this.#ask(name, reference);
    this.#fresh.set(key, { until: after(now, hubFreshMs), found });
    return found;
  }

  blob(repository: HostedRepository, digest: Digest): Promise<StoredBlob | null> {
    const { source, signal } = this.#options;
    return bringBlob(this.#options, repository, digest, source(repository.name), signal);
  }

  async #ask(name: string, reference: string): Promise<StoredManifest | null> {
    const { source, repositories, blobs, clock, log } = this.#options;
    try {
      const signal = AbortSignal.any([this.#options.signal, AbortSignal.timeout(hubAnswerMs)]);
      const { descriptor, bytes } = await source(name).manifest(reference, signal);
      const { manifests: _, sizes: __, ...facts } = readManifest(bytes, descriptor.mediaType);
      const sha256 = digestOf(bytes);
      const size = bytes.byteLength;
      const kept = { ...facts, digest: sha256, sha256, size, usedMs: clock.now(), swarm: null };
      const tags = isRegistryDigest(reference) ? [] : [reference];
      await repositories.hold(sha256, async () => {
        await blobs.put(bytes);
        const change = (now: HostedRepository) => {
          const before = now.manifests.get(sha256);
          const isSame = tags.every((tag) => now.tags.get(tag) === sha256);
          const isRecent = (before?.usedMs ?? 0) > kept.usedMs - usedStepMs;
          return isSame && isRecent ? now : withManifest(now, kept, tags);
        };
        await repositories.change(name, change, true);
      });
      return kept;
    } catch (error) {
      if (!(error instanceof ShoalError) && !(error instanceof DOMException)) throw error;
      log.debug({ name, reference, error: messageOf(error) }, "Docker Hub gave no manifest");
      return null;
    }
  }
}
