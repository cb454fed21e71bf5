/** The state of a stage being built: its image configuration and history after each instruction. */
import type { InstantMs } from "../../lib/clock.ts";
import type { Image, ImageConfig } from "../../model/image.ts";
import type { Lookup } from "./expand.ts";
import { checkConfigSize, imageSize } from "./image-size.ts";
import type { BuildRules } from "./rules.ts";

/** An image configuration in the form that the store writes. */
export type ImageFile = Omit<Image, "id" | "tags" | "digests" | "sizeBytes">;

export interface StageState {
  readonly file: ImageFile;
  /** The ID of the stored image that is identical to this state, or null if there is none yet. */
  readonly imageId: string | null;
  /** The base image of the stage, or null if there is none. */
  readonly parentId: string | null;
  /** The cache key, which covers everything that the stage's files depend on. */
  readonly key: string;
  /**
   * The cache key of the last step that changed no files. Set only once the configuration is too
   * large to hash for each step.
   */
  readonly configKey?: string;
  /** True if this stage has its own CMD. */
  readonly hasCommand: boolean;
  /** The ARGs that have a value and are in effect. They hide the ENV of the same name. */
  readonly args: ReadonlyMap<string, string>;
}
/**
 * The result of a step. A cached step keeps its timestamp, so that identical builds produce
 * identical images.
 */
export interface StepResult {
  readonly key: string;
  /** The layer that the step created, or null if no files changed. */
  readonly diffId: string | null;
  readonly createdAt: InstantMs;
}

/** The comment that marks an image as built from a Dockerfile. External tools check for it. */
export const buildComment = "buildkit.dockerfile.v0";
const defaultPath = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/** Adds the default PATH to a configuration that has none. */
function withDefaultPath(config: ImageConfig): ImageConfig {
  const hasPath = config.env.some((entry) => entry.startsWith("PATH="));
  return hasPath ? config : { ...config, env: [...config.env, defaultPath] };
}

/** Returns the state after a FROM that names an image. */
export function imageState(image: Image): StageState {
  const {
    id,
    tags: _tags,
    digests: _digests,
    sizeBytes: _size,
    buildSteps: _steps,
    parentId: _parent,
    container: _container,
    ...file
  } = image;
  const config = withDefaultPath(file.config);
  return {
    file: { ...file, config },
    imageId: config === file.config ? id : null,
    parentId: id,
    key: image.diffIds.join(" "),
    hasCommand: false,
    args: new Map(),
  };
}

/** Returns the state after `FROM scratch`. */
export function scratchState(
  emptyConfig: ImageConfig,
  platform: Pick<ImageFile, "os" | "architecture" | "variant">,
): StageState {
  const { os, architecture, variant } = platform;
  const file = {
    createdAt: null,
    author: "",
    comment: "",
    os,
    architecture,
    variant,
    diffIds: [],
    config: { ...withDefaultPath(emptyConfig), workingDir: "/" },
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

/**
 * Returns the state with the new configuration and an added history entry. Throws
 * ShoalError("invalid") if the result is too large.
 */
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

/** Removes the timestamps from an image, so that identical steps produce identical results. */
export function withoutTimestamps(file: ImageFile): ImageFile {
  const history = file.history.map((step) => ({ ...step, createdAt: null }));
  return { ...file, createdAt: null, history };
}

/**
 * Adds the values of an ARG to the stage's arguments. RUN records them in the history, so the image
 * size limit applies.
 */
export function withArguments(
  args: StageState["args"],
  added: ReadonlyMap<string, string | null>,
): StageState["args"] {
  const merged = new Map(args);
  for (const [name, value] of added) {
    if (value === null) merged.delete(name);
    else merged.set(name, value);
  }
  let bytes = 0;
  for (const value of merged.values()) bytes += value.length;
  checkConfigSize(bytes);
  return merged;
}

/** Returns the arguments that are left when ENV has set `names`. */
export function withoutArguments(
  args: StageState["args"],
  names: readonly string[],
): StageState["args"] {
  if (!names.some((name) => args.has(name))) return args;
  const remaining = new Map(args);
  for (const name of names) remaining.delete(name);
  return remaining;
}

/** Returns the state in which a stage begins whose FROM names the stage that ended with `parent`. */
export function inheritState(parent: StageState, rules: BuildRules): StageState {
  // Each stage sets the variables of its image anew.
  const names = parent.file.config.env.map((entry) => entry.split("=", 1)[0] ?? "");
  const args =
    rules.parentArguments === "inherited" ? withoutArguments(parent.args, names) : new Map();
  return { ...parent, args, hasCommand: false, parentId: parent.imageId };
}

/**
 * The number of lookups per instruction that scan the environment linearly. Further lookups use an
 * index.
 */
const scansMax = 8;

/** Returns the variables that one instruction sees. */
export function stageVariables({
  file,
  args,
}: Pick<StageState, "args"> & { readonly file: Pick<ImageFile, "config"> }): Lookup {
  const { env } = file.config;
  let scans = 0;
  let index: ReadonlyMap<string, string> | null = null;
  const findEntry = (name: string) => {
    if (scans++ < scansMax) {
      return env.findLast((entry) => entry[name.length] === "=" && entry.startsWith(name));
    }
    index ??= new Map(env.map((entry) => [entry.slice(0, Math.max(0, entry.indexOf("="))), entry]));
    return index.get(name);
  };
  return {
    get: (name) =>
      name === "" ? undefined : (args.get(name) ?? findEntry(name)?.slice(name.length + 1)),
  };
}

/** Returns the ARGs to add to a command's environment, as `NAME=value`. */
export function argEnvironment({ args }: StageState): readonly string[] {
  return [...args].map(([name, value]) => `${name}=${value}`);
}
