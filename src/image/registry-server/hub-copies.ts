/**
 * A pull-through cache of Docker Hub. Requested content is fetched with the registry client and
 * stored for later requests.
 */

import { after, type InstantMs } from "../../lib/clock.ts";
import { errorMessage, ShoalError } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import type { Digest } from "../../specs/image/content-store.ts";
import type { BlobSource } from "../../specs/image/registry.ts";
import {
  type HostedRepository,
  isRegistryDigest,
  readManifest,
  type StoredBlob,
  type StoredManifest,
  withManifest,
} from "../../specs/image/repository.ts";
import { computeDigest } from "../store/content/content-store.ts";
import { hubLookupCacheMs, hubTimeoutMs, lastUsedResolutionMs } from "./limits.ts";
import { type BlobDependencies, fetchReferencedBlob } from "./referenced-blobs.ts";
import type { Upstream } from "./registry.ts";

export interface HubCopiesOptions extends BlobDependencies {
  /** Opens a Docker Hub repository. */
  readonly source: (name: string) => BlobSource;
  readonly log: Log;
  /** Aborts the requests in flight. */
  readonly signal: AbortSignal;
}

export class HubCopies implements Upstream {
  readonly #options: HubCopiesOptions;
  /**
   * Recent manifest lookups. They are cached because a client requests a manifest twice, and the
   * nodes of a service pull at the same time.
   */
  readonly #recentLookups = new Map<
    string,
    { readonly until: InstantMs; readonly found: Promise<StoredManifest | null> }
  >();

  constructor(options: HubCopiesOptions) {
    this.#options = options;
  }

  manifest(name: string, reference: string): Promise<StoredManifest | null> {
    const now = this.#options.clock.now();
    for (const [key, { until: expiresAt }] of this.#recentLookups)
      if (expiresAt <= now) this.#recentLookups.delete(key);
    const key = `${name} ${reference}`;
    const cached = this.#recentLookups.get(key);
    if (cached !== undefined) return cached.found;
    const manifest = this.#fetchManifest(name, reference);
    this.#recentLookups.set(key, { until: after(now, hubLookupCacheMs), found: manifest });
    return manifest;
  }

  blob(repository: HostedRepository, digest: Digest): Promise<StoredBlob | null> {
    const { source, signal } = this.#options;
    return fetchReferencedBlob(this.#options, repository, digest, source(repository.name), signal);
  }

  async #fetchManifest(name: string, reference: string): Promise<StoredManifest | null> {
    const { source, repositories, blobs, clock, log } = this.#options;
    try {
      const signal = AbortSignal.any([this.#options.signal, AbortSignal.timeout(hubTimeoutMs)]);
      const { descriptor, bytes } = await source(name).manifest(reference, signal);
      const { manifests: _, sizes: __, ...info } = readManifest(bytes, descriptor.mediaType);
      const sha256 = computeDigest(bytes);
      const size = bytes.byteLength;
      const stored = { ...info, digest: sha256, sha256, size, usedMs: clock.now(), swarm: null };
      const tags = isRegistryDigest(reference) ? [] : [reference];
      await repositories.retainDuring(sha256, async () => {
        await blobs.put(bytes);
        const change = (current: HostedRepository) => {
          const existing = current.manifests.get(sha256);
          const hasSameTags = tags.every((tag) => current.tags.get(tag) === sha256);
          const isRecent = (existing?.usedMs ?? 0) > stored.usedMs - lastUsedResolutionMs;
          return hasSameTags && isRecent ? current : withManifest(current, stored, tags);
        };
        await repositories.change(name, change, true);
      });
      return stored;
    } catch (error) {
      if (!(error instanceof ShoalError) && !(error instanceof DOMException)) throw error;
      log.debug(
        { name, reference, error: errorMessage(error) },
        "could not fetch the manifest from Docker Hub",
      );
      return null;
    }
  }
}
