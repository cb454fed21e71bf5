/** The build section of the backend interface (see backend.ts). */
import type { Duplex } from "node:stream";
import type { Descriptor, PullProgress, RegistryCredentials } from "../model/registry.ts";
import type { CreateRequest } from "./containers.ts";

/** A file that is transferred between a client and a build. */
export interface BuildFile {
  /** The path relative to the transferred directory, such as `a/b`. */
  readonly path: string;
  /** The stat(2) mode, including the file type bits. */
  readonly mode: number;
  readonly uid: number;
  readonly gid: number;
  readonly sizeBytes: number;
  readonly modifiedMs: number;
  /**
   * The target of a symlink. For a regular file, the path of the file that it is hard-linked to, or
   * "".
   */
  readonly link: string;
  /** The major and minor device numbers. */
  readonly device: readonly [number, number];
  content(): AsyncIterable<Uint8Array>;
}
/** A client that provides files, secrets and registry credentials to a running build. */
export interface BuildClient {
  /**
   * Yields the files of a client directory, except those that match `ignored`. If `paths` is not
   * empty, yields only those paths and the targets of their symlinks. Read the content of each file
   * before advancing to the next.
   */
  files(
    directory: string,
    filter: {
      readonly paths: readonly string[];
      readonly ignored: readonly string[];
      /** Set if the build may read any file, and not merely names none. */
      readonly needsAll?: boolean;
    },
  ): AsyncIterable<BuildFile>;
  /**
   * Streams the archive that the user pipes into the build command. `address` is the URL that the
   * client assigned to it.
   */
  upload(address: string): AsyncIterable<Uint8Array>;
  /** Returns the secret `id`, or null if the user did not provide it. */
  secret(id: string): Promise<Uint8Array | null>;
  /** Returns whether the client forwards the SSH agent `id`. */
  hasAgent(id: string): Promise<boolean>;
  /** Opens a connection to the SSH agent `id`. */
  agent(id: string): Duplex;
  /** Returns the credentials for a registry domain, or null if there are none. */
  credentials(domain: string): Promise<RegistryCredentials | null>;
}
/** A directory on the client that stores blobs by digest. */
export interface BlobDirectory {
  read(digest: string, offset: number): AsyncIterable<Uint8Array>;
  /** Writes a blob. If it already exists, `bytes` is not consumed. */
  write(
    blob: { readonly digest: string; readonly size: number },
    bytes: AsyncIterable<Uint8Array>,
  ): Promise<void>;
}
/** The image that a build produced. */
export interface BuiltImage {
  readonly id: string;
  /** It is equal for two builds whose steps had the same inputs, even if their layers differ. */
  readonly contentKey: string;
  /** Validates `tag`, applies it to the image, and returns the fully qualified name. */
  name(tag: string): Promise<string>;
  /** Keeps the image even if it has no tag. */
  keep(): Promise<void>;
  /**
   * Calls `use` with the files of the merged layers, which remain available until `use` settles.
   */
  withFiles(use: (files: AsyncIterable<BuildFile>) => Promise<void>): Promise<void>;
  /** Returns the merged root filesystem as a tar archive. */
  rootFilesystem(): AsyncIterable<Uint8Array>;
  /** Writes the image's blobs to a directory and returns the descriptor of its manifest. */
  storeIn(directory: BlobDirectory): Promise<Descriptor>;
  /** Returns the image in the `docker save` format, with the given tags. */
  archive(tags: readonly string[]): AsyncIterable<Uint8Array>;
}

/** The commands of a build get IDs that only the builds of this stack have. */
export interface BuildUserNamespace {
  readonly stack: string;
  /** If false, a command that cannot have them runs with the host's IDs, after a warning. */
  readonly isRequired: boolean;
}

/** A confined build waits for its turn, and has limits that protect the node's containers. */
export interface BuildConfinement {
  /** Only builds with the same scope share cached steps and cache mounts. */
  readonly scope: string;
  readonly allowsHostNetwork: boolean;
  readonly userNamespace?: BuildUserNamespace | undefined;
  /** True if the Dockerfile runs no command, so that the build need not wait. */
  readonly onlyCopies?: boolean;
  /** True if other builds may pass it in the queue. */
  readonly hasLowPriority?: boolean;
  /** The repository of the image, such as `shop_web`, if it is built for a service of a project. */
  readonly repository?: string;
}

export interface BuildRequest {
  /**
   * The build context as a tar archive in any compression that Docker supports. Empty if `remote`
   * or `client` is set.
   */
  readonly context: AsyncIterable<Uint8Array>;
  /** Null if the request contains everything that the build needs. */
  readonly client: BuildClient | null;
  /**
   * Receives the built image, which is removed afterwards unless the callback tags or keeps it. If
   * null, the image is kept and tagged with `tags`.
   */
  readonly take: ((image: BuiltImage) => Promise<void>) | null;
  /** The URL of a Dockerfile, an archive or a Git repository. Empty for a local context. */
  readonly remote: string;
  /** The path of the Dockerfile in the context. */
  readonly dockerfile: string;
  /** Whether the client sends the Dockerfile separately from the context. */
  readonly sendsDockerfile: boolean;
  /**
   * Additional contexts, keyed by the name used in FROM, COPY and mounts. A value is `local:NAME`
   * for a client directory, `image:ID` for an image, or a URL.
   */
  readonly contexts: ReadonlyMap<string, string>;
  readonly tags: readonly string[];
  readonly args: ReadonlyMap<string, string>;
  readonly labels: Readonly<Record<string, string>>;
  /** The name or index of the target stage. Empty for the last stage. */
  readonly target: string;
  readonly usesCache: boolean;
  /** The stages that are rebuilt even if `usesCache` is true. */
  readonly uncachedStages: readonly string[];
  /** Images with inline cache metadata, whose steps this build can reuse. */
  readonly cacheImages: readonly string[];
  /** Client directories that each contain a cache image, with the digest of its manifest. */
  readonly cacheDirectories?: readonly {
    readonly digest: string;
    readonly blobs: BlobDirectory;
  }[];
  /**
   * Whether to embed cache metadata in the image, so that builds on other nodes can reuse its
   * steps.
   */
  readonly embedsCache: boolean;
  /** Whether to pull base images even if they exist locally. */
  readonly alwaysPull: boolean;
  /** The target platform, such as `linux/arm64`. Null for this node's platform. */
  readonly platform: string | null;
  /** Credentials, keyed by the registry address that `docker login` uses. */
  readonly credentials: ReadonlyMap<string, RegistryCredentials>;
  /**
   * Which containers of RUN steps are kept after the build (`--rm`, `--force-rm`). If absent, none
   * are kept.
   */
  readonly keptContainers?: "failed" | "all";
  /** The types of requested cache sources that the builder cannot read; it reports each and continues. */
  readonly unsupportedCaches?: readonly string[];
  /** The settings of the containers that execute RUN steps. */
  readonly container: Omit<CreateRequest, "name" | "platform">;
  readonly confinement?: BuildConfinement;
  /** Replaces the lookup and the pull of the images that the build names. Returns a local image's ID. */
  readonly resolveImage?: (
    name: string,
    platform: string | null,
    signal: AbortSignal,
  ) => Promise<string>;
  readonly signal: AbortSignal;
}
/** The state of a build step, which is reported on every change. */
export interface BuildStep {
  /** An ID that is unique within the build. */
  readonly step: string;
  readonly name: string;
  readonly state: "planned" | "running" | "done" | "cached" | "failed";
  /** The error message, or "" if the step has not failed. */
  readonly error: string;
}
/** The progress of a subtask within a build step. */
export interface BuildStatus {
  readonly parentStep: string;
  readonly subtask: string;
  /** The number of bytes processed, or 0 if progress is not measured. */
  readonly current: number;
  readonly total: number;
  readonly isDone: boolean;
}
/** The output of a build command. */
export interface BuildOutput {
  /** The ID of the step that produced the output. */
  readonly outputStep: string;
  readonly text: string;
  readonly stream: "stdout" | "stderr";
  /** The text without its prefix, if it is a warning of the builder and not from the command. */
  readonly warning?: string;
}
/**
 * A progress message. The classic builder uses text, pull progress and the image ID of a stage.
 * BuildKit clients use the other variants.
 */
export type BuildLine =
  | { readonly text: string }
  | { readonly imageId: string }
  | PullProgress
  | BuildStep
  | BuildStatus
  | BuildOutput
  /** The location of the error that follows. */
  | { readonly errorLocation: BuildErrorLocation };
/** The Dockerfile lines that caused an error, numbered from 1. */
export interface BuildErrorLocation {
  readonly file: string;
  readonly text: string;
  readonly first: number;
  readonly last: number;
}
export type BuildOutcome =
  | { readonly imageId: string }
  /** A build command exited with a nonzero code. `reason` is the error in BuildKit's wording. */
  | { readonly exitCode: number; readonly message: string; readonly reason: string };

/** The lint results for a Dockerfile. */
export interface CheckedDockerfile {
  readonly file: string;
  readonly text: string;
  readonly advice: readonly {
    readonly rule: string;
    readonly description: string;
    readonly detail: string;
    /** The first line, numbered from 1. */
    readonly first: number;
    readonly last: number;
  }[];
  /** The error that prevents the build, or null if there is none. */
  readonly error: { readonly message: string; readonly line: number } | null;
}

/** A range of Dockerfile lines, numbered from 1. */
interface DockerfileLines {
  readonly first: number;
  readonly last: number;
}
/** A secret or SSH agent that RUN steps request from the client. */
export interface RequestedMount extends DockerfileLines {
  readonly name: string;
  readonly isRequired: boolean;
}
/**
 * The targets of a Dockerfile and their inputs. Descriptions come from the Dockerfile's comments.
 */
export interface DescribedDockerfile {
  readonly text: string;
  readonly targets: readonly (DockerfileLines & {
    readonly name: string;
    readonly isDefault: boolean;
    readonly description: string;
    readonly base: string;
    readonly platform: string | null;
  })[];
  /** The outline of the requested target. */
  readonly outline: {
    readonly name: string;
    readonly description: string;
    readonly args: readonly (DockerfileLines & {
      readonly name: string;
      readonly value: string | null;
      readonly description: string;
    })[];
    readonly secrets: readonly RequestedMount[];
    readonly agents: readonly RequestedMount[];
  };
}

/** A step whose result is cached for later builds. */
export interface CachedStep {
  readonly id: string;
  /** Set for the directory of a cache mount, which no image shares. */
  readonly isMount?: true;
  readonly description: string;
  readonly sizeBytes: number;
  readonly createdAtMs: number;
  readonly lastUsedAtMs: number;
  readonly uses: number;
  /** Whether a tagged image contains the step's layer. */
  readonly inUse: boolean;
}
export interface BuildBackend {
  /**
   * Runs a build. `report` is awaited, so a slow client applies backpressure. A failed build leaves
   * no partial results.
   */
  build(request: BuildRequest, report: (line: BuildLine) => Promise<void>): Promise<BuildOutcome>;
  /** Lints the request's Dockerfile without building it. */
  check(
    request: BuildRequest,
    report: (line: BuildLine) => Promise<void>,
  ): Promise<CheckedDockerfile>;
  /** Lists the targets and arguments of the request's Dockerfile without building it. */
  describe(
    request: BuildRequest,
    report: (line: BuildLine) => Promise<void>,
  ): Promise<DescribedDockerfile>;
  cache(): Promise<readonly CachedStep[]>;
  /**
   * Removes cached steps, and the untagged images that builds left behind. Steps in use are removed
   * only if `all` is true.
   */
  prune(options: {
    readonly all: boolean;
    readonly fits: (step: CachedStep) => boolean;
  }): Promise<{ readonly removed: readonly string[]; readonly reclaimedBytes: number }>;
}
