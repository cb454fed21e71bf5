/** The registries of a swarm's managers as one: each push is a row that all of them follow, and a second manager fetches the image. */

import { after } from "../../lib/clock.ts";
import { messageOf, ShoalError } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import {
  copiesWanted,
  publishManifest,
  removeManifest,
  untagManifest,
} from "../../manager/control/hosted-manifests.ts";
import { type HostedManifest, hostedManifestId } from "../../model/hosted-manifest.ts";
import type { ActionGroup, View } from "../../store/types.ts";
import type { Digest } from "../format/content-store.ts";
import type { BlobSource } from "../format/registry.ts";
import {
  type HostedRepository,
  readManifest,
  type StoredBlob,
  type StoredManifest,
  withManifest,
  withoutManifest,
} from "../format/repository.ts";
import { copyRetryMs } from "./limits.ts";
import { type BlobDependencies, fetchReferencedBlob } from "./referenced-blobs.ts";

/** This node's place in a swarm as a manager. */
export interface ManagerAccess {
  readonly swarmId: string;
  readonly nodeId: string;
  /** All that is committed; to be read at once. */
  view(): Promise<View>;
  /** Decides on the current rows and commits. */
  change(decide: (view: View) => ActionGroup): Promise<void>;
}
export interface SwarmCopiesOptions extends BlobDependencies {
  /** Null while this node is no manager. */
  readonly manager: () => ManagerAccess | null;
  /** Managers that have what `digest` names. */
  readonly sources: (
    digest: Digest,
    signal: AbortSignal,
  ) => AsyncIterable<{ readonly source: BlobSource }>;
  /** True where clients ask: this node then knows every manifest, also those whose blobs are elsewhere. */
  readonly serves: boolean;
  readonly log: Log;
  readonly signal: AbortSignal;
}

export class SwarmCopies {
  readonly #options: SwarmCopiesOptions;
  #running: Promise<void> | null = null;
  #again = false;

  constructor(options: SwarmCopiesOptions) {
    this.#options = options;
  }

  /** Tells the swarm of a push here. Rejects when no majority of its managers answers. */
  async publish(repository: string, kept: StoredManifest, tags: readonly string[]): Promise<void> {
    const manager = this.#options.manager();
    const { digest } = kept;
    // Nodes know each other's blobs by sha256 alone.
    if (manager === null || !digest.startsWith("sha256:")) return;
    const { nodeId, swarmId } = manager;
    await manager.change((view) => publishManifest(view, { repository, digest, tags, nodeId }));
    await this.#options.repositories.change(repository, (now) => {
      const known = now.manifests.get(digest);
      return known === undefined ? now : withManifest(now, { ...known, swarm: swarmId }, []);
    });
  }

  async untag(repository: string, tag: string): Promise<void> {
    await this.#options.manager()?.change((view) => untagManifest(view, repository, tag));
  }

  async remove(repository: string, digest: Digest): Promise<void> {
    await this.#options.manager()?.change((view) => removeManifest(view, repository, digest));
  }

  /** Brings a blob of a manifest that was pushed to another manager; null: nobody has it. */
  async blob(repository: HostedRepository, digest: Digest): Promise<StoredBlob | null> {
    const { manifests } = repository;
    const user = [...manifests.values()].find(({ blobs }) => blobs.includes(digest));
    if (user === undefined || !digest.startsWith("sha256:")) return null;
    return await this.#fromManagers(user.digest, (source) =>
      fetchReferencedBlob(this.#options, repository, digest, source, this.#options.signal),
    );
  }

  /** Makes this node's repositories what the swarm's rows say; called when those have changed. */
  async follow(): Promise<void> {
    this.#again = true;
    this.#running ??= this.#run().finally(() => {
      this.#running = null;
    });
    await this.#running;
  }

  async #run(): Promise<void> {
    const { clock, log, signal } = this.#options;
    while (this.#again && !signal.aborted) {
      this.#again = false;
      const manager = this.#options.manager();
      if (manager === null) return;
      try {
        await this.#followRows(manager);
      } catch (error) {
        if (!(error instanceof ShoalError)) throw error;
        log.warn({ error: messageOf(error) }, "copying images of the swarm's registries failed");
        clock.wakeAt(after(clock.now(), copyRetryMs), () => void this.follow());
      }
    }
  }

  async #followRows(manager: ManagerAccess): Promise<void> {
    const { repositories, serves } = this.#options;
    const { swarmId, nodeId } = manager;
    const view = await manager.view();
    // Read at once: later the view is stale.
    const wanted = copiesWanted(view, nodeId);
    const rows = new Map([...view.table("hostedManifests").all()].map((row) => [row.id, row]));
    for (const repository of repositories.all()) {
      if (!repository.isCopy) await this.#align(repository, rows, swarmId);
    }
    for (const row of serves ? rows.values() : wanted) await this.#bringManifest(row, swarmId);
    for (const row of wanted) {
      await this.#bringBlobs(row);
      await manager.change((now) => {
        const isStill = now.table("hostedManifests").get(row.id) !== undefined;
        return isStill ? publishManifest(now, { ...row, tags: [], nodeId }) : [];
      });
    }
  }

  /** Publishes what was pushed while there was no swarm, forgets what was deleted elsewhere, and sets the tags. */
  async #align(
    { name, manifests, tags }: HostedRepository,
    rows: ReadonlyMap<string, HostedManifest>,
    swarmId: string,
  ): Promise<void> {
    const { repositories, clock } = this.#options;
    for (const manifest of manifests.values()) {
      if (manifest.swarm === swarmId) continue;
      const own = [...tags].flatMap(([tag, digest]) => (digest === manifest.digest ? [tag] : []));
      // A tag that the swarm has already stays what it is there.
      const free = own.filter((tag) => ![...rows.values()].some((row) => isTagged(row, name, tag)));
      await this.publish(name, manifest, free);
    }
    await repositories.change(name, (now) => {
      const gone = [...now.manifests.values()].filter(
        ({ digest, swarm }) => swarm === swarmId && !rows.has(hostedManifestId(name, digest)),
      );
      // One that was published a moment ago is not in these rows yet.
      const old = gone.filter(({ digest }) => manifests.get(digest)?.swarm === swarmId);
      const left = old.reduce((all, one) => withoutManifest(all, one.digest, clock.now()), now);
      return retagged(left, rows);
    });
  }

  async #bringManifest(row: HostedManifest, swarmId: string): Promise<void> {
    const { repositories, blobs, clock, signal } = this.#options;
    const { repository: name, digest, tags } = row;
    if (repositories.get(name)?.manifests.has(digest)) return;
    await this.#fromManagers(digest, async (source) => {
      const { bytes } = await source.manifest(digest, signal);
      const { manifests: _, sizes: __, ...facts } = readManifest(bytes, "");
      const size = bytes.byteLength;
      const kept = { ...facts, digest, sha256: digest, size, usedMs: clock.now(), swarm: swarmId };
      await repositories.hold(digest, async () => {
        await blobs.put(bytes);
        await repositories.change(name, (now) => withManifest(now, kept, tags));
      });
      return true;
    });
  }

  async #bringBlobs({ repository: name, digest }: HostedManifest): Promise<void> {
    const { repositories } = this.#options;
    for (const blob of repositories.get(name)?.manifests.get(digest)?.blobs ?? []) {
      const repository = repositories.get(name);
      if (repository === null || repository.blobs.has(blob)) continue;
      await this.blob(repository, blob);
    }
  }

  /** The first answer of a manager that has the manifest and what is asked; null: none has. */
  async #fromManagers<T>(
    manifest: Digest,
    ask: (source: BlobSource) => Promise<T | null>,
  ): Promise<T | null> {
    const { sources, signal, log } = this.#options;
    for await (const { source } of sources(manifest, signal)) {
      try {
        return await ask(source);
      } catch (error) {
        signal.throwIfAborted();
        if (!(error instanceof ShoalError)) throw error;
        log.debug({ manifest, error: error.message }, "a manager did not have it all");
      }
    }
    return null;
  }
}

function isTagged({ repository, tags }: HostedManifest, name: string, tag: string): boolean {
  return repository === name && tags.includes(tag);
}

/** The repository with the tags that the rows give to its manifests. */
function retagged(
  repository: HostedRepository,
  rows: ReadonlyMap<string, HostedManifest>,
): HostedRepository {
  const { name, tags, manifests } = repository;
  const next = new Map<string, Digest>();
  for (const [tag, digest] of tags) {
    // Of manifests that only this node knows the tags are its own.
    if (!rows.has(hostedManifestId(name, digest))) next.set(tag, digest);
  }
  for (const row of rows.values()) {
    if (row.repository !== name || !manifests.has(row.digest)) continue;
    for (const tag of row.tags) next.set(tag, row.digest);
  }
  const isSame = next.size === tags.size && [...next].every(([tag, to]) => tags.get(tag) === to);
  return isSame ? repository : { ...repository, tags: next };
}
