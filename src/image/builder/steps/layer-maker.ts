/** Layers that steps make: each once for all builds in which everything that it depends on is the same. */
import { createHash } from "node:crypto";
import { readdir } from "node:fs/promises";
import { join } from "node:path";
import type { BuildClient } from "../../../backend/builds.ts";
import type { ContainerControl } from "../../../backend/containers.ts";
import type { NativeCore } from "../../../engine/native-core.ts";
import { type LayeredRoot, mountLayers } from "../../../io/files/layered-root.ts";
import { packed } from "../../../io/native/archives.ts";
import type { Clock, InstantMs } from "../../../lib/clock.ts";
import { failure } from "../../../lib/errors.ts";
import type { Container } from "../../../model/container.ts";
import type { Escape, Variables } from "../../dockerfile/expand.ts";
import type { StageState, StepResult } from "../../dockerfile/stage-state.ts";
import type { ImageStore, ImageWork } from "../../format/image-store.ts";
import type { Downloader } from "../../registry-client/http/download.ts";
import type { BuildContext } from "../context.ts";
import type { StepRecorder } from "../shared-steps.ts";
import type { SourceTree } from "./copy-sources.ts";
import type { CacheMounts } from "./run-mounts.ts";
import type { RunParts } from "./run-step.ts";

/** The node's parts that builds need. */
export interface BuilderParts {
  readonly native: NativeCore;
  readonly images: ImageStore;
  readonly downloader: Downloader;
  readonly control: ContainerControl;
  readonly container: (id: string) => Promise<Container>;
  /** Where a container's own files lie. */
  readonly directoryOf: (containerId: string) => string;
  readonly clock: Clock;
}
export interface StepContext extends BuilderParts {
  readonly work: ImageWork;
  readonly cache: StepRecorder;
  /** Whether the stage that is built takes what earlier builds made. */
  readonly usesCache: () => boolean;
  /** The time of all steps; null: their own. */
  readonly epoch: InstantMs | null;
  readonly cacheMounts: CacheMounts;
  /** Separates the cache mounts of this build from those of others; empty: they are shared. */
  readonly cacheNamespace: string;
  readonly run: RunParts;
  readonly escape: Escape;
  /** Variables for every command, which the image does not keep. */
  readonly proxies: Variables;
  /** The files of the context. */
  readonly files: () => Promise<BuildContext>;
  /** Lends secrets and an SSH agent; null: it has no way to. */
  readonly client: BuildClient | null;
  /** Layers of a stage, an image or another context. */
  readonly layersOf: (from: string) => Promise<readonly string[]>;
}
export class LayerMaker {
  readonly context: StepContext;
  readonly #open: LayeredRoot[] = [];
  #places = 0;

  constructor(context: StepContext) {
    this.context = context;
  }

  /** The layer of an earlier build, or that of the upper directory that `make` answers or hands to `take`. */
  async once(
    key: string,
    description: string,
    make: (take: (upper: string) => Promise<void>) => Promise<string | null>,
  ): Promise<StepResult> {
    const { cache, usesCache, work, clock, run, epoch } = this.context;
    const known = usesCache() ? cache.use(key) : null;
    if (known !== null && (known.diffId === null || work.layerBytes(known.diffId) !== null)) {
      await run.report.reportCacheHit();
      return { key, diffId: known.diffId, createdAt: epoch ?? known.createdAt };
    }
    run.signal.throwIfAborted();
    let made = { diffId: null as string | null, bytes: 0 };
    const take = async (upper: string) => {
      made = await this.#layerOf(upper);
    };
    const upper = await make(take);
    if (upper !== null) await take(upper);
    const createdAt = epoch ?? clock.now();
    cache.add(key, { ...made, createdAt, description });
    return { key, diffId: made.diffId, createdAt };
  }

  /** Makes a layer of an upper directory; none of an empty one. */
  async #layerOf(upper: string) {
    if ((await readdir(upper)).length === 0) return { diffId: null, bytes: 0 };
    const { native, work } = this.context;
    const { archive, result } = await packed(native, "diff", {
      upper,
      compression: "none",
      omitsRoot: true,
    });
    // Only its digest is wanted: the directory itself becomes the layer.
    for await (const _chunk of archive);
    const layer = result();
    if (layer === null) throw failure("internal", `${upper}: the core told no digest`);
    await work.adopt(upper, layer.diffId, layer);
    return { diffId: layer.diffId, bytes: layer.fileBytes ?? layer.bytes };
  }

  /** A directory with the files of a stage, an image or, without `from`, the context. */
  async rootOf(from: string | null, isWritten: boolean): Promise<string> {
    const { files, layersOf } = this.context;
    if (from !== null) return (await this.mount(await layersOf(from))).path;
    const { directory } = await files();
    return isWritten ? (await this.mount([directory])).path : directory;
  }

  /** The same as a place for sources. */
  async treeOf(from: string | null): Promise<SourceTree> {
    if (from !== null) {
      return { root: await this.rootOf(from, false), keepsOwner: true, digests: null };
    }
    const { directory, digests } = await this.context.files();
    return { root: directory, keepsOwner: false, digests };
  }

  /** Layers as one root, until `closeRoots`. */
  async mount(layers: readonly string[]): Promise<LayeredRoot> {
    const root = await mountLayers(layers, this.place("root"));
    this.#open.push(root);
    return root;
  }

  async close(root: LayeredRoot): Promise<void> {
    const at = this.#open.indexOf(root);
    if (at < 0) return;
    this.#open.splice(at, 1);
    await root.close();
  }

  async closeRoots(): Promise<void> {
    for (const root of [...this.#open]) await this.close(root);
  }

  /** A new path for files of this build. */
  place(name: string): string {
    return join(this.context.work.directory, `${name}-${this.#places++}`);
  }
}

/** A key for a step: of the state before it, and of all that it reads besides. */
export function keyOf({ key }: StageState, step: readonly unknown[]): string {
  return createHash("sha256")
    .update(JSON.stringify([key, ...step]))
    .digest("hex");
}
