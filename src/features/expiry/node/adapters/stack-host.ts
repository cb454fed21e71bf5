/** Deletes the volumes, images and build files of a removed stack from this node's disk. */

import { createVolumeStore } from "../../../../engine/adapters/containers/volume-store.ts";
import type { Engine } from "../../../../engine/engine.ts";
import type { CacheMounts } from "../../../../image/builder/steps/run-mounts.ts";
import type { Clock } from "../../../../lib/clock.ts";
import { errorMessage, ShoalError } from "../../../../lib/errors.ts";
import { type Image, isBuildCache, projectLabel } from "../../../../model/image.ts";
import { digestHex } from "../../../../specs/image/content-store.ts";
import type { ImageStore } from "../../../../specs/image/image-store.ts";
import { getStack } from "../../../access/model/user.ts";
import { CopyStore } from "../../../volumes/node/adapters/copy-store.ts";
import { setSealed } from "../../../volumes/node/adapters/volume-directory.ts";
import type { Outcome } from "../../model/lifetime.ts";
import { judgeVolume, type StackOrder } from "../../model/orders.ts";
import type { StackHost } from "../agent-part.ts";

export interface DiskStackHostOptions {
  readonly engine: Pick<Engine, "volumes" | "list">;
  readonly images: Pick<ImageStore, "list" | "find">;
  /** Removes those of the built and the used images that Shoal has made or fetched and nothing needs. Returns the errors. */
  readonly collectImages: (
    builtIds: ReadonlySet<string>,
    usedIds: ReadonlySet<string>,
  ) => Promise<readonly string[]>;
  readonly cacheMounts: Pick<CacheMounts, "removeScope">;
  readonly dataRoot: string;
  readonly clock: Clock;
}

type Result = Awaited<ReturnType<StackHost["delete"]>>;

export class DiskStackHost implements StackHost {
  readonly #options: DiskStackHostOptions;

  constructor(options: DiskStackHostOptions) {
    this.#options = options;
  }

  async hasTaskContainers(stack: string): Promise<boolean> {
    return (await this.#options.engine.list()).some(
      ({ host, labels, volumeUse }) =>
        host === undefined && (volumeUse?.stack ?? getStack(labels)) === stack,
    );
  }

  async release(lifetimeId: string): Promise<void> {
    const { engine, dataRoot } = this.#options;
    for (const { name } of engine.volumes.list().filter((one) => one.lifetimeId === lifetimeId)) {
      await engine.volumes.withLock(name, async (volume) => {
        if (volume?.lifetimeId !== lifetimeId) return;
        await createVolumeStore(dataRoot).updateRecord({ ...volume, lifetimeId: undefined });
      });
    }
  }

  async delete(order: StackOrder, signal: AbortSignal): Promise<Result> {
    const results = [
      await this.#deleteVolumes(order, signal),
      await this.#deleteCopies(order, signal),
      ...(signal.aborted ? [] : [await this.#deleteImages(order)]),
    ];
    return {
      outcomes: results.flatMap(({ outcomes }) => outcomes),
      hasFailed: results.some(({ hasFailed }) => hasFailed),
    };
  }

  async #deleteVolumes(order: StackOrder, signal: AbortSignal): Promise<Result> {
    const { volumes } = this.#options.engine;
    const outcomes: Outcome[] = [];
    let hasFailed = false;
    for (const listed of volumes.list()) {
      if (signal.aborted) break;
      const [verdict, { name }] = [judgeVolume(order, listed), listed];
      const outcome = { kind: "volume", name } as const;
      if (verdict === "spare")
        outcomes.push({ ...outcome, reason: "the stack has not created it" });
      if (verdict !== "delete") continue;
      try {
        const isDoomed = await volumes.withLock(name, async (volume) => {
          if (volume === undefined || judgeVolume(order, volume) !== "delete") return false;
          // A move that the removal has canceled may have sealed it.
          await setSealed(volume, false);
          return true;
        });
        if (!isDoomed) continue;
        await volumes.remove(name, true);
        outcomes.push(outcome);
      } catch (error) {
        const isUsed = error instanceof ShoalError && error.code === "conflict";
        const reason = isUsed ? "a container or a mount uses it" : describeFailure(error);
        outcomes.push({ ...outcome, reason, isLeftOver: true });
        hasFailed ||= !isUsed;
      }
    }
    return { outcomes, hasFailed };
  }

  /** A copy that cannot be deleted now expires like any other that is not assigned. */
  async #deleteCopies({ deletion }: StackOrder, signal: AbortSignal): Promise<Result> {
    const copies = new CopyStore(this.#options.dataRoot, this.#options.clock);
    let hasFailed = false;
    for (const copyId of await copies.list()) {
      if (signal.aborted || deletion?.copyIds.includes(copyId) !== true) continue;
      await copies.remove(copyId).catch(() => {
        hasFailed = true;
      });
    }
    return { outcomes: [], hasFailed };
  }

  async #deleteImages({ stack, deletion }: StackOrder): Promise<Result> {
    const scopes = [stack, ...(deletion?.cacheScopes ?? [])];
    const { images, collectImages, cacheMounts } = this.#options;
    const list = async () =>
      (await images.list()).filter(({ config }) =>
        scopes.includes(config.labels[projectLabel] ?? ""),
      );
    const before = await list();
    const ids = new Set(before.map(({ id }) => id));
    const references = deletion?.images ?? [];
    const usedIds = new Set(references.flatMap((reference) => images.find(reference)?.id ?? []));
    const [error] = ids.size + usedIds.size === 0 ? [] : await collectImages(ids, usedIds);
    const fetched = [...usedIds]
      .filter((id) => !ids.has(id) && images.find(id) === null)
      .map((id): Outcome => ({ kind: "image", name: nameImage({ id }) }));
    const remaining = new Set((await list()).map(({ id }) => id));
    for (const scope of scopes) await cacheMounts.removeScope(scope);
    const reason = error ?? "a container or another service uses it, or a user has named it";
    const outcomes = before
      .filter((image) => !isBuildCache(image))
      .map((image): Outcome => {
        const outcome = { kind: "image", name: nameImage(image) } as const;
        return remaining.has(image.id) ? { ...outcome, reason } : outcome;
      });
    return { outcomes: [...outcomes, ...fetched], hasFailed: error !== undefined };
  }
}

function nameImage({ id }: Pick<Image, "id">): string {
  return digestHex(id).slice(0, 12);
}

function describeFailure(error: unknown): string {
  return `deleting it failed: ${errorMessage(error)}`;
}
