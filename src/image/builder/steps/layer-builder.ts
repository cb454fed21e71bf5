/**
 * Creates the layers of build steps, and reuses a cached layer when all inputs of a step are
 * unchanged.
 */
import { createHash } from "node:crypto";
import { readdir } from "node:fs/promises";
import type { BuildClient } from "../../../backend/builds.ts";
import type { ContainerControl } from "../../../backend/containers.ts";
import { removeTree } from "../../../io/files/remove-tree.ts";
import type { Downloader } from "../../../io/http-client/download.ts";
import { packArchive } from "../../../io/native/archives.ts";
import type { Clock, InstantMs } from "../../../lib/clock.ts";
import { failure } from "../../../lib/errors.ts";
import type { Container } from "../../../model/container.ts";
import type { ArgumentScope } from "../../../specs/dockerfile/build-arguments.ts";
import type { Variables } from "../../../specs/dockerfile/expand.ts";
import type { StageState, StepResult } from "../../../specs/dockerfile/stage-state.ts";
import type { ImageStore, ImageWorkspace } from "../../../specs/image/image-store.ts";
import type { NativeCore } from "../../../wire/native-core.ts";
import type { BuildContext } from "../context.ts";
import { type LayeredRoot, mountLayers } from "../layered-root.ts";
import type { StepRecorder } from "../shared-steps.ts";
import type { SourceTree } from "./copy-sources.ts";
import type { CacheMounts } from "./run-mounts.ts";
import type { RunContext } from "./run-step.ts";
import type { NodeUserNamespaces, StepNamespaces } from "./step-namespace.ts";

/** The node components that builds depend on. */
export interface BuilderDependencies {
  readonly native: NativeCore;
  readonly images: ImageStore;
  readonly downloader: Downloader;
  readonly control: ContainerControl;
  readonly userNamespaces: NodeUserNamespaces;
  readonly container: (id: string) => Promise<Container>;
  /** Returns the directory that holds a container's files. */
  readonly containerDirectory: (containerId: string) => string;
  readonly clock: Clock;
}
export interface StepContext extends BuilderDependencies, ArgumentScope {
  readonly work: ImageWorkspace;
  /** Returns an unused path in the build's working directory. */
  readonly newPath: (name: string) => string;
  readonly cache: StepRecorder;
  /** True if the stage may use cached steps. */
  readonly usesCache: boolean;
  /** The timestamp for all steps (SOURCE_DATE_EPOCH), or null to use the actual times. */
  readonly epoch: InstantMs | null;
  readonly cacheMounts: CacheMounts;
  /** Isolates this build's cache mounts from those of other builds. If empty, they are shared. */
  readonly cacheNamespace: string;
  readonly run: RunContext;
  readonly namespaces: StepNamespaces;
  /** Proxy variables that are set for every command but not stored in the image. */
  readonly proxies: Variables;
  /** Loads the build context. */
  readonly files: () => Promise<BuildContext>;
  /**
   * Provides secrets and SSH agents. Null for clients of the classic builder, which support
   * neither.
   */
  readonly client: BuildClient | null;
  /** Returns the layer directories of a stage, an image or a named context. */
  readonly getLayers: (from: string) => Promise<readonly string[]>;
}
export class LayerBuilder {
  readonly context: StepContext;
  readonly #mountedRoots: LayeredRoot[] = [];
  readonly #stepPaths: string[] = [];

  constructor(context: StepContext) {
    this.context = context;
  }

  /**
   * Returns the cached layer for `key`, or builds it. The `build` callback provides the changed
   * files as an overlay upper directory. It either returns that directory or passes it to `commit`.
   */
  async getOrBuild(
    key: string,
    description: string,
    build: (commit: (upper: string) => Promise<void>) => Promise<string | null>,
  ): Promise<StepResult> {
    const { cache, usesCache, work: workspace, clock, run, epoch } = this.context;
    const cached = usesCache ? cache.lookup(key) : null;
    if (
      cached !== null &&
      (cached.diffId === null || workspace.layerBytes(cached.diffId) !== null)
    ) {
      await run.report.reportCacheHit();
      return { key, diffId: cached.diffId, createdAt: epoch ?? cached.createdAt };
    }
    run.signal.throwIfAborted();
    let createdLayer = { diffId: null as string | null, bytes: 0 };
    const commit = async (upper: string) => {
      createdLayer = await this.#commitLayer(upper);
    };
    const upper = await build(commit);
    if (upper !== null) await commit(upper);
    const createdAt = epoch ?? clock.now();
    cache.add(key, { ...createdLayer, createdAt, description });
    return { key, diffId: createdLayer.diffId, createdAt };
  }

  /** Turns an upper directory into a layer. An empty directory produces no layer. */
  async #commitLayer(upper: string) {
    if ((await readdir(upper)).length === 0) return { diffId: null, bytes: 0 };
    const { native, work: workspace } = this.context;
    const { archive, result } = await packArchive(native, "diff", {
      upper,
      compression: "none",
      omitsRoot: true,
    });
    // Discard the archive. Only its digest is needed, because the directory itself becomes the
    // layer.
    for await (const _chunk of archive);
    const layer = result();
    if (layer === null) throw failure("internal", `${upper}: shoal-core returned no digest`);
    await workspace.adopt(upper, layer.diffId, layer);
    return { diffId: layer.diffId, bytes: layer.fileBytes ?? layer.bytes };
  }

  /**
   * Returns a directory with the files of a stage or image, or of the build context if `from` is
   * null.
   */
  async resolveRoot(from: string | null, isWritable: boolean): Promise<string> {
    const { files, getLayers } = this.context;
    if (from !== null) return (await this.mount(await getLayers(from))).path;
    const { directory } = await files();
    return isWritable ? (await this.mount([directory])).path : directory;
  }

  /** Like `resolveRoot`, but returns a tree in which copy sources can be looked up. */
  async sourceTree(from: string | null): Promise<SourceTree> {
    if (from !== null) {
      return { root: await this.resolveRoot(from, false), keepsOwner: true, digests: null };
    }
    const { directory, digests } = await this.context.files();
    return { root: directory, keepsOwner: false, digests };
  }

  /**
   * Mounts the layers as one root filesystem, which stays mounted until `close` or `closeRoots`.
   */
  async mount(layers: readonly string[]): Promise<LayeredRoot> {
    const root = await mountLayers(layers, this.newPath("root"));
    this.#mountedRoots.push(root);
    return root;
  }

  async close(root: LayeredRoot): Promise<void> {
    const index = this.#mountedRoots.indexOf(root);
    if (index < 0) return;
    this.#mountedRoots.splice(index, 1);
    await root.close();
  }

  async closeRoots(): Promise<void> {
    for (const root of [...this.#mountedRoots]) await this.close(root);
    for (const path of this.#stepPaths.splice(0)) await removeTree(path);
  }

  /** Like `newPath`, but `closeRoots` removes what is there. */
  newStepPath(name: string): string {
    const path = this.newPath(name);
    this.#stepPaths.push(path);
    return path;
  }

  newPath(name: string): string {
    return this.context.newPath(name);
  }

  /** Computes the cache key of a step from the preceding state and the step's other inputs. */
  computeKey({ key }: StageState, step: readonly unknown[]): string {
    return createHash("sha256")
      .update(JSON.stringify([this.context.rules.id, key, ...step]))
      .digest("hex");
  }
}
