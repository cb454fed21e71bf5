/** Pins the images of a stack's services to digests, as `--resolve-image` specifies. */
import { Semaphore } from "../../lib/semaphore.ts";
import type { Platform, ServiceSpecJson } from "../../specs/engine-types.ts";
import { compact } from "../../specs/service-values.ts";
import { imageLabel } from "../../specs/stack/stack.ts";
import { type Cli, warn } from "../cli.ts";
import { DaemonError } from "../client.ts";
import { escapeLine } from "../output/escape.ts";
import { taggedImage } from "../service-spec.ts";

export const resolveModes = ["always", "changed", "never"] as const;
export type ResolveMode = (typeof resolveModes)[number];

/** Most registry lookups at the same time. */
const lookupsMax = 8;

interface Pinned {
  readonly image: string;
  readonly platforms: readonly Platform[];
}

export class ImageResolver {
  readonly #cli: Cli;
  readonly #mode: ResolveMode;
  readonly #lookups = new Map<string, Promise<Pinned>>();
  readonly #slots = new Semaphore(lookupsMax);

  constructor(cli: Cli, mode: ResolveMode) {
    this.#cli = cli;
    this.#mode = mode;
  }

  /** Returns the spec with its final image. `deployed` is the service's current spec, if it exists. */
  async pin(
    spec: ServiceSpecJson,
    deployed: ServiceSpecJson | undefined,
    headers: Readonly<Record<string, string>>,
  ): Promise<ServiceSpecJson> {
    const template = spec.TaskTemplate;
    const given = template.ContainerSpec?.Image ?? "";
    const image = taggedImage(given);
    let pinned: Pinned = { image, platforms: [] };
    if (this.#mode !== "always" && deployed?.Labels?.[imageLabel] === given) {
      const { ContainerSpec: container, Placement: placement } = deployed.TaskTemplate;
      pinned = { image: container?.Image ?? image, platforms: placement?.Platforms ?? [] };
    } else if (this.#mode !== "never" && !image.includes("@")) {
      const lookup =
        this.#lookups.get(image) ?? this.#slots.run(() => this.#lookUp(image, headers));
      this.#lookups.set(image, lookup);
      pinned = await lookup;
    }
    return {
      ...spec,
      TaskTemplate: {
        ...template,
        ContainerSpec: { ...template.ContainerSpec, Image: pinned.image },
        Placement: { ...template.Placement, ...compact({ Platforms: [...pinned.platforms] }) },
      },
    };
  }

  async #lookUp(image: string, headers: Readonly<Record<string, string>>): Promise<Pinned> {
    try {
      const found = await this.#cli.engine().json<{
        readonly Descriptor: { readonly digest: string };
        readonly Platforms?:
          | readonly { readonly architecture: string; readonly os: string }[]
          | null;
      }>("GET", `/distribution/${image}/json`, { headers });
      const platforms = (found.Platforms ?? []).map(({ architecture, os }) =>
        compact({ Architecture: architecture, OS: os }),
      );
      return { image: `${image}@${found.Descriptor.digest}`, platforms };
    } catch (error) {
      if (!(error instanceof DaemonError)) throw error;
      warn(
        this.#cli,
        `image ${escapeLine(image)} could not be accessed on a registry to record its digest, so nodes may run different versions of it. ${error.message}`,
      );
      return { image, platforms: [] };
    }
  }
}
