/** Finds the images and named contexts that a Dockerfile refers to. */
import type { BuildRequest } from "../../backend/builds.ts";
import type { Image } from "../../model/image.ts";
import { findNamedContext } from "../../specs/dockerfile/named-contexts.ts";
import type { ImageWorkspace } from "../../specs/image/image-store.ts";
import { type BaseImageDependencies, resolveBaseImage } from "./base-image.ts";
import { loadNamedContext, type SourceDependencies } from "./source.ts";

/** Matches named contexts that are images, either a reference or the result of another build. */
const imageContextPattern = /^(docker-image:\/\/|image:)/;

export class BuildInputs {
  readonly #dependencies: BaseImageDependencies;
  readonly #source: SourceDependencies;
  readonly #request: BuildRequest;
  readonly #workspace: ImageWorkspace;
  /** The local directory of each named context that has been loaded. */
  readonly #directories = new Map<string, string>();

  constructor(
    dependencies: BaseImageDependencies,
    source: SourceDependencies,
    request: BuildRequest,
    workspace: ImageWorkspace,
  ) {
    this.#dependencies = dependencies;
    this.#source = source;
    this.#request = request;
    this.#workspace = workspace;
  }

  hasContext(name: string): boolean {
    return findNamedContext(this.#request.contexts, name) !== null;
  }

  /** Returns the directory of a named context, or null if the name stands for an image. */
  async findDirectory(name: string): Promise<string | null> {
    const context = findNamedContext(this.#request.contexts, name);
    if (context === null || imageContextPattern.test(context[1])) return null;
    const directory =
      this.#directories.get(context[0]) ??
      (await loadNamedContext(this.#request, ...context, this.#source)).directory;
    this.#directories.set(context[0], directory);
    return directory;
  }

  async getImage(name: string, platform: string | null = this.#request.platform): Promise<Image> {
    const [, replacement = name] = findNamedContext(this.#request.contexts, name) ?? [];
    const image = await resolveBaseImage(
      this.#dependencies,
      replacement.replace(imageContextPattern, ""),
      platform,
      this.#request,
      this.#source.report,
    );
    await this.#workspace.useImage(image.id);
    return image;
  }

  /** Returns the layer directories of a named context or an image. */
  async getLayers(name: string): Promise<readonly string[]> {
    if (name === "scratch") return [];
    const directory = await this.findDirectory(name);
    if (directory !== null) return [directory];
    return this.#dependencies.images.layerDirectories(await this.getImage(name));
  }
}
