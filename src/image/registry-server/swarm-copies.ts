/**
 * Replicates the registries of a swarm's managers. Each push is recorded as a row that all managers
 * apply, and a second manager fetches a copy of the image.
 */

import { after } from "../../lib/clock.ts";
import { errorMessage, ShoalError } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import {
  manifestsToReplicate,
  publishManifest,
  removeManifest,
  untagManifest,
} from "../../manager/control/hosted-manifests.ts";
import { type HostedManifest, hostedManifestId } from "../../model/hosted-manifest.ts";
import type { Digest } from "../../specs/image/content-store.ts";
import type { BlobSource } from "../../specs/image/registry.ts";
import {
  type HostedRepository,
  readManifest,
  type StoredBlob,
  type StoredManifest,
  withManifest,
  withoutManifest,
} from "../../specs/image/repository.ts";
import type { ActionGroup, View } from "../../store/types.ts";
import { copyRetryMs } from "./limits.ts";
import { type BlobDependencies, fetchReferencedBlob } from "./referenced-blobs.ts";

/** This node's access to the replicated store while it is a manager. */
export interface ManagerAccess {
  readonly swarmId: string;
  readonly nodeId: string;
  /** Returns the committed state. The view must be read before the next `await`. */
  view(): Promise<View>;
  /** Computes actions from the current state and commits them. */
  change(computeActions: (view: View) => ActionGroup): Promise<void>;
}
export interface SwarmCopiesOptions extends BlobDependencies {
  /** Returns null while this node is not a manager. */
  readonly manager: () => ManagerAccess | null;
  /** Yields the managers that have the manifest `digest`. */
  readonly sources: (
    digest: Digest,
    signal: AbortSignal,
  ) => AsyncIterable<{ readonly source: BlobSource }>;
  /**
   * True if this node serves registry clients. It then stores every manifest, including those whose
   * blobs are on other managers.
   */
  readonly servesClients: boolean;
  readonly log: Log;
  readonly signal: AbortSignal;
}

export class SwarmCopies {
  readonly #options: SwarmCopiesOptions;
  #running: Promise<void> | null = null;
  #syncRequested = false;

  constructor(options: SwarmCopiesOptions) {
    this.#options = options;
  }

  /** Publishes a local push to the swarm. Rejects if the managers have no quorum. */
  async publish(
    repository: string,
    stored: StoredManifest,
    tags: readonly string[],
  ): Promise<void> {
    const manager = this.#options.manager();
    const { digest } = stored;
    // Nodes exchange blobs only by sha256 digest.
    if (manager === null || !digest.startsWith("sha256:")) return;
    const { nodeId, swarmId } = manager;
    await manager.change((view) => publishManifest(view, { repository, digest, tags, nodeId }));
    await this.#options.repositories.change(repository, (current) => {
      const existing = current.manifests.get(digest);
      return existing === undefined
        ? current
        : withManifest(current, { ...existing, swarm: swarmId }, []);
    });
  }

  async untag(repository: string, tag: string): Promise<void> {
    await this.#options.manager()?.change((view) => untagManifest(view, repository, tag));
  }

  async remove(repository: string, digest: Digest): Promise<void> {
    await this.#options.manager()?.change((view) => removeManifest(view, repository, digest));
  }

  /**
   * Fetches a blob of a manifest that was pushed to another manager. Returns null if no manager has
   * it.
   */
  async blob(repository: HostedRepository, digest: Digest): Promise<StoredBlob | null> {
    const { manifests } = repository;
    const referencing = [...manifests.values()].find(({ blobs }) => blobs.includes(digest));
    if (referencing === undefined || !digest.startsWith("sha256:")) return null;
    return await this.#fetchFromManagers(referencing.digest, (source) =>
      fetchReferencedBlob(this.#options, repository, digest, source, this.#options.signal),
    );
  }

  /** Synchronizes this node's repositories with the swarm's rows. Called when the rows change. */
  async sync(): Promise<void> {
    this.#syncRequested = true;
    this.#running ??= this.#run().finally(() => {
      this.#running = null;
    });
    await this.#running;
  }

  async #run(): Promise<void> {
    const { clock, log, signal } = this.#options;
    while (this.#syncRequested && !signal.aborted) {
      this.#syncRequested = false;
      const manager = this.#options.manager();
      if (manager === null) return;
      try {
        await this.#syncRows(manager);
      } catch (error) {
        if (!(error instanceof ShoalError)) throw error;
        log.warn({ error: errorMessage(error) }, "copying images of the swarm's registries failed");
        clock.wakeAt(after(clock.now(), copyRetryMs), () => void this.sync());
      }
    }
  }

  async #syncRows(manager: ManagerAccess): Promise<void> {
    const { repositories, servesClients } = this.#options;
    const { swarmId, nodeId } = manager;
    const view = await manager.view();
    // Read the view now, because it is stale after the next `await`.
    const rowsToReplicate = manifestsToReplicate(view, nodeId);
    const rows = new Map([...view.table("hostedManifests").all()].map((row) => [row.id, row]));
    for (const repository of repositories.all()) {
      if (!repository.isCopy) await this.#reconcileRepository(repository, rows, swarmId);
    }
    for (const row of servesClients ? rows.values() : rowsToReplicate)
      await this.#fetchManifest(row, swarmId);
    for (const row of rowsToReplicate) {
      await this.#fetchBlobs(row);
      await manager.change((current) => {
        const stillExists = current.table("hostedManifests").get(row.id) !== undefined;
        return stillExists ? publishManifest(current, { ...row, tags: [], nodeId }) : [];
      });
    }
  }

  /**
   * Publishes manifests pushed outside this swarm, removes those deleted on other managers, and
   * updates the tags.
   */
  async #reconcileRepository(
    { name, manifests, tags }: HostedRepository,
    rows: ReadonlyMap<string, HostedManifest>,
    swarmId: string,
  ): Promise<void> {
    const { repositories, clock } = this.#options;
    for (const manifest of manifests.values()) {
      if (manifest.swarm === swarmId) continue;
      const localTags = [...tags].flatMap(([tag, digest]) =>
        digest === manifest.digest ? [tag] : [],
      );
      // Do not move a tag that already exists in the swarm.
      const unclaimedTags = localTags.filter(
        (tag) => ![...rows.values()].some((row) => isTagged(row, name, tag)),
      );
      await this.publish(name, manifest, unclaimedTags);
    }
    await repositories.change(name, (current) => {
      const unlisted = [...current.manifests.values()].filter(
        ({ digest, swarm }) => swarm === swarmId && !rows.has(hostedManifestId(name, digest)),
      );
      // Skip manifests that this call has just published, because `rows` was read before they were
      // added.
      const deleted = unlisted.filter(({ digest }) => manifests.get(digest)?.swarm === swarmId);
      const remaining = deleted.reduce(
        (result, manifest) => withoutManifest(result, manifest.digest, clock.now()),
        current,
      );
      return withSwarmTags(remaining, rows);
    });
  }

  async #fetchManifest(row: HostedManifest, swarmId: string): Promise<void> {
    const { repositories, blobs, clock, signal } = this.#options;
    const { repository: name, digest, tags } = row;
    if (repositories.get(name)?.manifests.has(digest)) return;
    await this.#fetchFromManagers(digest, async (source) => {
      const { bytes } = await source.manifest(digest, signal);
      const { manifests: _, sizes: __, ...info } = readManifest(bytes, "");
      const size = bytes.byteLength;
      const stored = { ...info, digest, sha256: digest, size, usedMs: clock.now(), swarm: swarmId };
      await repositories.retainDuring(digest, async () => {
        await blobs.put(bytes);
        await repositories.change(name, (current) => withManifest(current, stored, tags));
      });
      return true;
    });
  }

  async #fetchBlobs({ repository: name, digest }: HostedManifest): Promise<void> {
    const { repositories } = this.#options;
    for (const blob of repositories.get(name)?.manifests.get(digest)?.blobs ?? []) {
      const repository = repositories.get(name);
      if (repository === null || repository.blobs.has(blob)) continue;
      await this.blob(repository, blob);
    }
  }

  /**
   * Calls `fetch` for each manager that has the manifest and returns the first successful result.
   * Returns null if all fail.
   */
  async #fetchFromManagers<T>(
    manifest: Digest,
    fetch: (source: BlobSource) => Promise<T | null>,
  ): Promise<T | null> {
    const { sources, signal, log } = this.#options;
    for await (const { source } of sources(manifest, signal)) {
      try {
        return await fetch(source);
      } catch (error) {
        signal.throwIfAborted();
        if (!(error instanceof ShoalError)) throw error;
        log.debug({ manifest, error: error.message }, "could not fetch the content from a manager");
      }
    }
    return null;
  }
}

function isTagged({ repository, tags }: HostedManifest, name: string, tag: string): boolean {
  return repository === name && tags.includes(tag);
}

/** Returns the repository with its tags updated from the rows. */
function withSwarmTags(
  repository: HostedRepository,
  rows: ReadonlyMap<string, HostedManifest>,
): HostedRepository {
  const { name, tags, manifests } = repository;
  const updatedTags = new Map<string, Digest>();
  for (const [tag, digest] of tags) {
    // Keep the local tags of manifests that are not recorded in the swarm.
    if (!rows.has(hostedManifestId(name, digest))) updatedTags.set(tag, digest);
  }
  for (const row of rows.values()) {
    if (row.repository !== name || !manifests.has(row.digest)) continue;
    for (const tag of row.tags) updatedTags.set(tag, row.digest);
  }
  const isSame =
    updatedTags.size === tags.size &&
    [...updatedTags].every(([tag, digest]) => tags.get(tag) === digest);
  return isSame ? repository : { ...repository, tags: updatedTags };
}
