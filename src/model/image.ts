/** A container image as this node has it. */
import type { InstantMs } from "../lib/clock.ts";
import type { Labels } from "./stored.ts";
import type { HealthConfig } from "./task.ts";

/** The part of an OCI image config that running needs (image-spec config.md). */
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
  /** Null: the image says nothing of it. */
  readonly health: HealthConfig | null;
  /** The shell that runs commands given as text; empty: `/bin/sh -c`. */
  readonly shell: readonly string[];
  /** Instructions for images that are built on this one. */
  readonly onBuild: readonly string[];
  /** Windows only; kept, so that the configuration stays what it was. */
  readonly argsEscaped: boolean;
}
export interface Image {
  /** sha256:… of the config blob. */
  readonly id: string;
  /** `name:tag`, familiar form (busybox:latest). */
  readonly tags: readonly string[];
  /** `name@sha256:…` of manifests it was known by. */
  readonly digests: readonly string[];
  /** The entries of `digests` that came from an archive or another node, and not from a registry. Absent: none. */
  readonly localDigests?: readonly string[];
  readonly createdAt: InstantMs | null;
  readonly author: string;
  readonly comment: string;
  readonly os: string;
  readonly architecture: string;
  readonly variant: string;
  /** Unpacked bytes of all layers. */
  readonly sizeBytes: number;
  /** Digests of the uncompressed layer tars, lowest first. */
  readonly diffIds: readonly string[];
  readonly config: ImageConfig;
  readonly history: readonly {
    readonly createdAt: InstantMs | null;
    readonly createdBy: string;
    readonly comment: string;
    readonly emptyLayer: boolean;
  }[];
  /** Id of the image that it was made from on this node. Absent: it came from elsewhere. */
  readonly parentId?: string;
  /** The container that was committed, with its image's name. Absent: it is no commit. */
  readonly container?: { readonly id: string; readonly image: string };
  /** Steps of its build, for builds on other nodes. */
  readonly buildSteps?: readonly SharedStep[];
}
/** A step of a build that need not be done again where its layer is. */
export interface SharedStep {
  /** Stands for all that the step depended on. */
  readonly key: string;
  /** Null: it changed no file. */
  readonly diffId: string | null;
  readonly createdAt: InstantMs;
  readonly description: string;
}
/** The comment of images without name that hold the layers of a build's steps for later builds. */
export const buildCacheComment = "shoal.build-cache";

/** Whether an image is only there for later builds, and none of its own to a user. */
export function isBuildCache({ tags, comment }: Pick<Image, "tags" | "comment">): boolean {
  return tags.length === 0 && comment === buildCacheComment;
}

/** A line of `docker history`. */
export interface ImageStep {
  /** Of the image that the step made; null when it is not here. */
  readonly id: string | null;
  readonly tags: readonly string[];
  readonly createdAt: InstantMs | null;
  readonly createdBy: string;
  readonly comment: string;
  /** Bytes that its layer added. */
  readonly sizeBytes: number;
}
/** How an image stands to the others on its node. */
export interface ImageUsage {
  /** Bytes of its layers that other images have, too. */
  readonly sharedBytes: number;
  readonly containers: number;
  /** Images that were made from it here. */
  readonly children: number;
}
