/** Types for the container images that are stored on this node. */
import type { InstantMs } from "../lib/clock.ts";
import type { Labels } from "./stored.ts";
import type { HealthConfig } from "./task.ts";

/** The part of an OCI image config that is needed to run a container (image-spec config.md). */
export interface ImageConfig {
  readonly env: readonly string[];
  readonly entrypoint: readonly string[];
  readonly command: readonly string[];
  readonly workingDir: string;
  readonly user: string;
  readonly labels: Labels;
  readonly stopSignal: string | null;
  readonly exposedPorts: readonly string[];
  readonly volumes: readonly string[];
  /** Null if the image does not define a health check. */
  readonly health: HealthConfig | null;
  /** The shell for commands in shell form. Empty means `/bin/sh -c`. */
  readonly shell: readonly string[];
  /** The ONBUILD instructions, which run when this image is used as a base image. */
  readonly onBuild: readonly string[];
  /** Only used on Windows. It is stored so that the config is preserved unchanged. */
  readonly argsEscaped: boolean;
}
export interface Image {
  /** The digest of the config blob, in the form `sha256:…`. */
  readonly id: string;
  /** The tags in short form, such as `busybox:latest`. */
  readonly tags: readonly string[];
  /** The known manifest references of the image, in the form `name@sha256:…`. */
  readonly digests: readonly string[];
  /**
   * The entries of `digests` that came from an archive or another node instead of a registry, if
   * any.
   */
  readonly localDigests?: readonly string[];
  /** When a user pointed each of `tags` at the image. A tag that was only fetched has no entry. */
  readonly tagTimes?: Readonly<Record<string, number>>;
  readonly createdAt: InstantMs | null;
  readonly author: string;
  readonly comment: string;
  readonly os: string;
  readonly architecture: string;
  readonly variant: string;
  /** The total uncompressed size of all layers. */
  readonly sizeBytes: number;
  /** The digests of the uncompressed layer archives, starting with the base layer. */
  readonly diffIds: readonly string[];
  readonly config: ImageConfig;
  readonly history: readonly {
    readonly createdAt: InstantMs | null;
    readonly createdBy: string;
    readonly comment: string;
    readonly emptyLayer: boolean;
  }[];
  /** The ID of the parent image. It is only set for an image that was created on this node. */
  readonly parentId?: string;
  /**
   * The committed container and the name of its image. It is only set for an image that a commit
   * created.
   */
  readonly container?: { readonly id: string; readonly image: string };
  /** The steps that built the image, which builds on other nodes can use as a cache. */
  readonly buildSteps?: readonly SharedStep[];
}
/** A build step that can be skipped on any node that has its layer. */
export interface SharedStep {
  /** The cache key, which covers all inputs of the step. */
  readonly key: string;
  /** Null if the step did not change any file. */
  readonly diffId: string | null;
  readonly createdAt: InstantMs;
  readonly description: string;
}
/** The comment that marks untagged images whose layers serve as the build cache. */
export const buildCacheComment = "shoal.build-cache";

/** Returns whether an image exists only as build cache. */
export function isBuildCache({ tags, comment }: Pick<Image, "tags" | "comment">): boolean {
  return tags.length === 0 && comment === buildCacheComment;
}

/** A line of `docker history`. */
export interface ImageStep {
  /** The ID of the image that the step created. Null if that image is not on this node. */
  readonly id: string | null;
  readonly tags: readonly string[];
  readonly createdAt: InstantMs | null;
  readonly createdBy: string;
  readonly comment: string;
  /** The size of the layer that the step added. */
  readonly sizeBytes: number;
}
/** How other images and containers on the node use an image. */
export interface ImageUsage {
  /** The size of the layers that are shared with other images. */
  readonly sharedBytes: number;
  readonly containers: number;
  /** The number of child images on this node. */
  readonly children: number;
}

/** The stack of a built image, and of a project's service. Compose sets it too, also on volumes. */
export const projectLabel = "com.docker.compose.project";
