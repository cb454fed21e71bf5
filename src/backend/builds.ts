/** The contract of the Engine API with builds; a part of backend.ts. */
import type { Duplex } from "node:stream";
import type { Descriptor, PullProgress, RegistryCredentials } from "../model/registry.ts";
import type { CreateRequest } from "./containers.ts";

/** A file on its way between a client and a build. */
export interface BuildFile {
  /** `a/b`, below the directory that is sent. */
  readonly path: string;
  /** With the bits of its kind, as stat(2) has it. */
  readonly mode: number;
  readonly uid: number;
  readonly gid: number;
  readonly sizeBytes: number;
  readonly modifiedMs: number;
  /** The target of a symbolic link; of a regular file the path of another one that it is, too. */
  readonly link: string;
  /** Major and minor number. */
  readonly device: readonly [number, number];
  content(): AsyncIterable<Uint8Array>;
}
/** A client that lends its build files, secrets and logins while it runs. */
export interface BuildClient {
  /** Files of a directory that the user named, but those that `ignored` has; with `paths` these alone, and what their links lead to. The content of each is read before the next file. */
  files(
    directory: string,
    wanted: { readonly paths: readonly string[]; readonly ignored: readonly string[] },
  ): AsyncIterable<BuildFile>;
  /** The archive that the user pipes into the command, by the address that the command gave it. */
  upload(address: string): AsyncIterable<Uint8Array>;
  /** Null: the user gave none of that name. */
  secret(id: string): Promise<Uint8Array | null>;
  /** Whether the user lends an SSH agent of that name. */
  hasAgent(id: string): Promise<boolean>;
  /** A new connection to it. */
  agent(id: string): Duplex;
  /** By the domain of the registry; null: nobody is named. */
  credentials(domain: string): Promise<RegistryCredentials | null>;
}
/** Blobs by their digest in a directory of the client. */
export interface BlobDirectory {
  read(digest: string, offset: number): AsyncIterable<Uint8Array>;
  /** Reads nothing of `bytes` where the blob is there. */
  write(
    blob: { readonly digest: string; readonly size: number },
    bytes: AsyncIterable<Uint8Array>,
  ): Promise<void>;
}
/** The image that a build made. */
export interface BuiltImage {
  readonly id: string;
  /** Gives it a name, which is checked; answers it in full. */
  name(tag: string): Promise<string>;
  /** Keeps it without a name. */
  keep(): Promise<void>;
  /** Hands over all its layers as one directory, which is there until `use` has ended. */
  withFiles(use: (files: AsyncIterable<BuildFile>) => Promise<void>): Promise<void>;
  /** The files of all layers as one tar. */
  root(): AsyncIterable<Uint8Array>;
  /** Writes its blobs into a directory; answers its manifest's descriptor. */
  storeIn(directory: BlobDirectory): Promise<Descriptor>;
  /** The image as `docker save` writes it, with these names. */
  archive(tags: readonly string[]): AsyncIterable<Uint8Array>;
}

export interface BuildRequest {
  /** A tar of any compression that docker takes; empty where `remote` or `client` is not. */
  readonly context: AsyncIterable<Uint8Array>;
  /** Null: all that the build needs is in this request. */
  readonly client: BuildClient | null;
  /** Gets the image while it is there; then it goes, unless it was named or kept. Null: it is kept, with the names of `tags`. */
  readonly take: ((image: BuiltImage) => Promise<void>) | null;
  /** The address of a Dockerfile, an archive or a git repository; empty: none. */
  readonly remote: string;
  /** Path of the Dockerfile in the context. */
  readonly dockerfile: string;
  /** The client sends the Dockerfile by itself. */
  readonly sendsDockerfile: boolean;
  /** Other contexts by the name that FROM, COPY and mounts know them by: `local:NAME` is a directory of the client, `image:ID` an image, all else an address. */
  readonly contexts: ReadonlyMap<string, string>;
  readonly tags: readonly string[];
  readonly args: ReadonlyMap<string, string>;
  readonly labels: Readonly<Record<string, string>>;
  /** Name or number of a stage; empty: the last one. */
  readonly target: string;
  readonly usesCache: boolean;
  /** Stages that are done anew even so. */
  readonly uncachedStages: readonly string[];
  /** Images whose builds told of their steps, which need not be done again here. */
  readonly cacheImages: readonly string[];
  /** Directories of the client that hold such an image each, with the digest of its manifest. */
  readonly cacheDirectories?: readonly {
    readonly digest: string;
    readonly blobs: BlobDirectory;
  }[];
  /** The image tells of its steps, for builds on other nodes. */
  readonly tellsSteps: boolean;
  /** Base images are asked for in their registry even when they are here. */
  readonly pulls: boolean;
  /** `linux/arm64`; null: this node's. */
  readonly platform: string | null;
  /** By the address of the registry, as `docker login` names it. */
  readonly credentials: ReadonlyMap<string, RegistryCredentials>;
  /** Which containers of RUN steps remain after the build (`--rm`, `--force-rm`); absent: none. */
  readonly keptContainers?: "failed" | "all";
  /** The types of requested cache sources that the builder cannot read; it reports each and continues. */
  readonly unsupportedCaches?: readonly string[];
  /** Settings of the containers that run its commands. */
  readonly container: Omit<CreateRequest, "name" | "platform">;
  readonly signal: AbortSignal;
}
/** A piece of work of a build, told again when it changes. */
export interface BuildStep {
  /** Unique in its build. */
  readonly step: string;
  readonly name: string;
  readonly state: "planned" | "running" | "done" | "cached" | "failed";
  /** Why it failed, or "". */
  readonly error: string;
}
/** Progress of a part of a step. */
export interface BuildStatus {
  readonly of: string;
  readonly part: string;
  /** Bytes; 0 where nothing is counted. */
  readonly current: number;
  readonly total: number;
  readonly isDone: boolean;
}
/** Output of a command. */
export interface BuildOutput {
  /** The step that it belongs to. */
  readonly by: string;
  readonly text: string;
  readonly stream: "stdout" | "stderr";
}
/** A line of the classic builder: text, progress of a pull, or the image that a stage made; or what BuildKit's clients show. */
export type BuildLine =
  | { readonly text: string }
  | { readonly imageId: string }
  | PullProgress
  | BuildStep
  | BuildStatus
  | BuildOutput
  /** The failure that follows is about this. */
  | { readonly place: BuildPlace };
/** Lines of the Dockerfile that a failure is about, counted from 1. */
export interface BuildPlace {
  readonly file: string;
  readonly text: string;
  readonly first: number;
  readonly last: number;
}
export type BuildOutcome =
  | { readonly imageId: string }
  /** A command of the build ended with another code than 0; `reason` is BuildKit's way to say it. */
  | { readonly exitCode: number; readonly message: string; readonly reason: string };

/** Advice on a Dockerfile that is not built yet. */
export interface CheckedDockerfile {
  readonly file: string;
  readonly text: string;
  readonly advice: readonly {
    readonly rule: string;
    readonly description: string;
    readonly detail: string;
    /** Lines, counted from 1. */
    readonly first: number;
    readonly last: number;
  }[];
  /** Why it cannot be built, and the line; null: it can. */
  readonly error: { readonly message: string; readonly line: number } | null;
}

/** Lines of a Dockerfile, counted from 1. */
interface DockerfileLines {
  readonly first: number;
  readonly last: number;
}
/** A secret or an SSH agent that commands ask the user for. */
export interface LentToBuild extends DockerfileLines {
  readonly name: string;
  readonly isRequired: boolean;
}
/** The targets of a Dockerfile and what they take; descriptions are its comments. */
export interface DescribedDockerfile {
  readonly text: string;
  readonly targets: readonly (DockerfileLines & {
    readonly name: string;
    readonly isDefault: boolean;
    readonly description: string;
    readonly base: string;
    readonly platform: string | null;
  })[];
  /** Of the target that the request names. */
  readonly outline: {
    readonly name: string;
    readonly description: string;
    readonly args: readonly (DockerfileLines & {
      readonly name: string;
      readonly value: string | null;
      readonly description: string;
    })[];
    readonly secrets: readonly LentToBuild[];
    readonly agents: readonly LentToBuild[];
  };
}

/** A step whose result is kept for later builds. */
export interface CachedStep {
  readonly id: string;
  readonly description: string;
  readonly sizeBytes: number;
  readonly createdAtMs: number;
  readonly lastUsedAtMs: number;
  readonly uses: number;
  /** An image with a name has its layer. */
  readonly inUse: boolean;
}
export interface BuildBackend {
  /** `tell` is awaited, so that a slow client slows the build down. When it rejects nothing half made stays. */
  build(request: BuildRequest, tell: (line: BuildLine) => Promise<void>): Promise<BuildOutcome>;
  /** Reads the Dockerfile of a request, and builds nothing. */
  check(
    request: BuildRequest,
    tell: (line: BuildLine) => Promise<void>,
  ): Promise<CheckedDockerfile>;
  /** Reads the Dockerfile of a request for its targets and arguments, and builds nothing. */
  describe(
    request: BuildRequest,
    tell: (line: BuildLine) => Promise<void>,
  ): Promise<DescribedDockerfile>;
  cache(): Promise<readonly CachedStep[]>;
  /** Forgets steps, those in use only with `all`, and removes the images without name that builds left. */
  prune(options: {
    readonly all: boolean;
    readonly fits: (step: CachedStep) => boolean;
  }): Promise<{ readonly removed: readonly string[]; readonly reclaimedBytes: number }>;
}
