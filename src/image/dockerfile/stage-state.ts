/** An image in the making: its configuration and history after each instruction of a stage. */
import type { InstantMs } from "../../lib/clock.ts";
import type { Image, ImageConfig } from "../../model/image.ts";
import type { Lookup } from "./expand.ts";
import { checkConfigSize, imageSize } from "./image-size.ts";

/** An image's configuration as its store writes it. */
export type ImageFile = Omit<Image, "id" | "tags" | "digests" | "sizeBytes">;

export interface StageState {
  readonly file: ImageFile;
  /** The image that this is, unchanged; null: it is none yet. */
  readonly imageId: string | null;
  /** The image that this stage began with; null: none. */
  readonly parentId: string | null;
  /** Stands for all that its files depend on. */
  readonly key: string;
  /** The cache key of the last step that changed no file, once the configuration is too large to hash for each step. */
  readonly configKey?: string;
  /** This stage has a CMD of its own. */
  readonly hasCommand: boolean;
  /** Declared so far; null: without a value. */
  readonly args: ReadonlyMap<string, string | null>;
}
/** The result of a step; equal steps have equal times, so that equal builds make equal images. */
export interface StepResult {
  readonly key: string;
  /** Null: no file has changed. */
  readonly diffId: string | null;
  readonly createdAt: InstantMs;
}

/** How images say that a Dockerfile made them; tools look for it. */
export const buildComment = "buildkit.dockerfile.v0";
const usualPath = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/** The configuration with a PATH for its commands, where its image has none. */
export function withPath(config: ImageConfig): ImageConfig {
  const hasPath = config.env.some((entry) => entry.startsWith("PATH="));
  return hasPath ? config : { ...config, env: [...config.env, usualPath] };
}

/** The state of `FROM scratch`. */
export function scratch(
  empty: ImageConfig,
  platform: Pick<ImageFile, "os" | "architecture" | "variant">,
): StageState {
  const { os, architecture, variant } = platform;
  const file = {
    createdAt: null,
    author: "",
    comment: "",
    ...{ os, architecture, variant },
    diffIds: [],
    config: { ...withPath(empty), workingDir: "/" },
    history: [],
  };
  return {
    file,
    imageId: null,
    parentId: null,
    key: "scratch",
    hasCommand: false,
    args: new Map(),
  };
}

/** The state with another configuration and one more line of history. Throws ShoalError("invalid") if that is too large. */
export function afterStep(
  state: StageState,
  createdBy: string,
  config: ImageConfig,
  { key, diffId, createdAt }: StepResult,
): StageState {
  const { file } = state;
  const step = { createdAt, createdBy, comment: buildComment, emptyLayer: diffId === null };
  const history = file.history.concat(step);
  checkConfigSize(imageSize({ config, history }));
  return {
    ...state,
    imageId: null,
    key,
    file: {
      ...file,
      createdAt,
      comment: buildComment,
      config,
      diffIds: diffId === null ? file.diffIds : [...file.diffIds, diffId],
      history,
    },
  };
}

/** The image without its times: the same for equal steps. */
export function timeless(file: ImageFile): ImageFile {
  const history = file.history.map((step) => ({ ...step, createdAt: null }));
  return { ...file, createdAt: null, history };
}

/** Returns the stage's arguments with those of one more ARG. RUN records them in the history, so the image's size limit applies. */
export function withArguments(
  args: StageState["args"],
  added: StageState["args"],
): StageState["args"] {
  const all = new Map(args);
  for (const [name, value] of added) all.set(name, value);
  let bytes = 0;
  for (const value of all.values()) bytes += value?.length ?? 0;
  checkConfigSize(bytes);
  return all;
}

/** Lookups of one instruction that scan the environment. Later ones use an index. */
const scansMax = 8;

/** Returns the variables that one instruction sees. ENV takes precedence over ARG. */
export function variablesOf({
  file,
  args,
}: Pick<StageState, "args"> & { readonly file: Pick<ImageFile, "config"> }): Lookup {
  const { env } = file.config;
  let scans = 0;
  let index: ReadonlyMap<string, string> | null = null;
  const entryOf = (name: string) => {
    if (scans++ < scansMax) {
      return env.findLast((entry) => entry[name.length] === "=" && entry.startsWith(name));
    }
    index ??= new Map(env.map((entry) => [entry.slice(0, Math.max(0, entry.indexOf("="))), entry]));
    return index.get(name);
  };
  return {
    get: (name) =>
      name === ""
        ? undefined
        : (entryOf(name)?.slice(name.length + 1) ?? args.get(name) ?? undefined),
  };
}

/** The arguments that a command finds in its environment, where ENV does not have them. */
export function argumentsOf({ file, args }: StageState): readonly string[] {
  const known = new Set(file.config.env.map((entry) => entry.split("=", 1)[0]));
  return [...args].flatMap(([name, value]) =>
    value === null || known.has(name) ? [] : [`${name}=${value}`],
  );
}
