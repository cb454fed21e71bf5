/**
 * Parses and serializes image configurations (OCI image-spec config.md, which matches Docker's v1
 * format).
 */

import type { InstantMs } from "../../lib/clock.ts";
import { failure } from "../../lib/errors.ts";
import { checkJsonLimits } from "../../lib/json-limits.ts";
import type { Image, ImageConfig, SharedStep } from "../../model/image.ts";
import type { HealthConfig } from "../../model/task.ts";
import { checkConfigSize } from "../dockerfile/image-size.ts";
import { isDigest } from "./content-store.ts";
import {
  optionalObject,
  parseJson,
  parseStoredJson,
  requireObject,
  requireStringList,
  stringOr,
} from "./json.ts";
import { type Platform, platformName, platformRank } from "./platform.ts";

/** An image without the fields that only the store knows, such as its ID, tags and size. */
export type ConfigFile = Omit<Image, "id" | "tags" | "digests" | "sizeBytes" | "parentId">;

/**
 * @limit Images and archives: Layers of an image.
 *
 * This is close to the limits of overlayfs and Docker.
 */
export const layersMax = 127;
/** The field that holds the inline build cache. Other tools ignore it. */
const stepsField = "shoal.build.steps.v1";

/**
 * Parses and validates a configuration. `label` identifies it in error messages. Throws
 * ShoalError("invalid").
 */
export function parseConfig(bytes: Uint8Array, label: string): ConfigFile {
  return parseConfigJson(parseJson(bytes, label), label);
}

/** Parses the configuration of an image that this node already has. */
export function parseStoredConfig(bytes: Uint8Array, label: string): ConfigFile {
  return parseConfigJson(parseStoredJson(bytes, label), label);
}

function parseConfigJson(value: unknown, label: string): ConfigFile {
  const json = requireObject(value, label);
  const rootfs = requireObject(json["rootfs"], `${label}: rootfs`);
  if (rootfs["type"] !== undefined && rootfs["type"] !== "layers") {
    throw failure("invalid", `${label}: rootfs type ${JSON.stringify(rootfs["type"])} is unknown`);
  }
  const diffIds = requireStringList(rootfs["diff_ids"] ?? [], `${label}: rootfs.diff_ids`);
  for (const id of diffIds) {
    if (!isDigest(id)) throw failure("invalid", `${label}: ${id} is not a sha256 digest`);
  }
  if (diffIds.length > layersMax) {
    throw failure(
      "invalid",
      `${label}: the image has ${diffIds.length} layers, but at most ${layersMax} can be mounted`,
    );
  }
  const settings = optionalObject(json["config"], `${label}: config`) ?? {};
  return {
    createdAt: parseInstant(json["created"]),
    author: stringOr(json["author"], ""),
    comment: stringOr(json["comment"], ""),
    os: stringOr(json["os"], ""),
    architecture: stringOr(json["architecture"], ""),
    variant: stringOr(json["variant"], ""),
    diffIds,
    config: parseRuntimeSettings(settings, label),
    history: parseHistory(json["history"], label),
    ...parseContainer(json),
    ...parseSteps(json[stepsField]),
  };
}

/** Serializes a configuration. This is the inverse of `parseConfig`. */
export function writeConfig(file: ConfigFile): Uint8Array {
  const { config } = file;
  const toJsonSet = (names: readonly string[]) =>
    names.length === 0 ? undefined : Object.fromEntries(names.map((name) => [name, {}]));
  const formatTime = (instant: InstantMs | null) =>
    instant === null ? undefined : new Date(instant).toISOString();
  const json = {
    architecture: file.architecture,
    ...(file.variant === "" ? {} : { variant: file.variant }),
    os: file.os,
    created: formatTime(file.createdAt),
    author: file.author || undefined,
    comment: file.comment || undefined,
    container: file.container?.id,
    container_config: file.container && { Image: file.container.image },
    config: {
      Env: config.env,
      Entrypoint: config.entrypoint.length === 0 ? null : config.entrypoint,
      Cmd: config.command.length === 0 ? null : config.command,
      WorkingDir: config.workingDir,
      User: config.user,
      Labels: config.labels,
      StopSignal: config.stopSignal ?? undefined,
      ExposedPorts: toJsonSet(config.exposedPorts),
      Volumes: toJsonSet(config.volumes),
      Healthcheck: config.health === null ? undefined : writeHealth(config.health),
      Shell: config.shell.length === 0 ? undefined : config.shell,
      OnBuild: config.onBuild.length === 0 ? undefined : config.onBuild,
      ArgsEscaped: config.argsEscaped || undefined,
    },
    rootfs: { type: "layers", diff_ids: file.diffIds },
    history: file.history.map((step) => ({
      created: formatTime(step.createdAt),
      created_by: step.createdBy || undefined,
      comment: step.comment || undefined,
      empty_layer: step.emptyLayer || undefined,
    })),
    [stepsField]: file.buildSteps,
  };
  return new TextEncoder().encode(JSON.stringify(json));
}

/** Serializes the configuration of a new image. Throws ShoalError("invalid") if other nodes would refuse to pull it. */
export function writeNewConfig(file: ConfigFile): Uint8Array {
  const bytes = writeConfig(file);
  checkConfigSize(bytes.byteLength);
  checkJsonLimits(bytes, "the image configuration");
  return bytes;
}

/** The runtime settings of an image that specifies none. */
export const emptyImageConfig: ImageConfig = {
  env: [],
  entrypoint: [],
  command: [],
  workingDir: "",
  user: "",
  labels: {},
  stopSignal: null,
  exposedPorts: [],
  volumes: [],
  health: null,
  shell: [],
  onBuild: [],
  argsEscaped: false,
};

/** Serializes a health check. As in Docker, zero values are omitted. */
function writeHealth(health: HealthConfig): object {
  return {
    Test: health.test.length === 0 ? undefined : health.test,
    Interval: health.intervalNs || undefined,
    Timeout: health.timeoutNs || undefined,
    StartPeriod: health.startPeriodNs || undefined,
    StartInterval: health.startIntervalNs || undefined,
    Retries: health.retries || undefined,
  };
}

/**
 * Returns Docker's error message if the image does not match `wanted`, otherwise null. `wanted` is
 * a platform, or an architecture with any variant.
 */
export function platformProblem(
  image: Platform,
  reference: string,
  wanted: Platform | string,
): string | null {
  const platform =
    typeof wanted === "string" ? { os: "linux", architecture: wanted, variant: "" } : wanted;
  const variant = typeof wanted === "string" ? "" : image.variant;
  const imagePlatform = image.architecture === "" ? null : { ...image, variant };
  if (platformRank(platform, imagePlatform) !== null) return null;
  return `image with reference ${reference} was found but its platform (${platformName(image)}) does not match the specified platform (${platformName(platform)})`;
}

/**
 * Throws ShoalError("not-found") unless every image matches one of `platforms` and every platform
 * has an image.
 */
export function requirePlatforms(
  images: ReadonlyMap<string, Platform>,
  platforms: readonly Platform[],
): void {
  const entries = [...images];
  const problems = [
    ...entries.map(([name, image]) =>
      platforms.map((platform) => platformProblem(image, name, platform)),
    ),
    ...platforms.map((platform) =>
      entries.map(([name, image]) => platformProblem(image, name, platform)),
    ),
  ];
  const [problem] = problems.find((row) => row.length > 0 && !row.includes(null)) ?? [];
  if (problem) throw failure("not-found", problem);
}

function parseRuntimeSettings(
  settings: Readonly<Record<string, unknown>>,
  label: string,
): ImageConfig {
  const readKeys = (value: unknown, field: string) =>
    Object.keys(optionalObject(value, `${label}: config.${field}`) ?? {});
  const labels = optionalObject(settings["Labels"], `${label}: config.Labels`) ?? {};
  return {
    env: requireStringList(settings["Env"] ?? [], `${label}: config.Env`),
    entrypoint: requireStringList(settings["Entrypoint"] ?? [], `${label}: config.Entrypoint`),
    command: requireStringList(settings["Cmd"] ?? [], `${label}: config.Cmd`),
    workingDir: stringOr(settings["WorkingDir"], ""),
    user: stringOr(settings["User"], ""),
    labels: Object.fromEntries(Object.entries(labels).map(([key, value]) => [key, String(value)])),
    stopSignal: stringOr(settings["StopSignal"], "") || null,
    exposedPorts: readKeys(settings["ExposedPorts"], "ExposedPorts"),
    volumes: readKeys(settings["Volumes"], "Volumes"),
    health: parseHealth(settings["Healthcheck"], `${label}: config.Healthcheck`),
    shell: requireStringList(settings["Shell"] ?? [], `${label}: config.Shell`),
    onBuild: requireStringList(settings["OnBuild"] ?? [], `${label}: config.OnBuild`),
    argsEscaped: settings["ArgsEscaped"] === true,
  };
}

function parseHealth(value: unknown, label: string): HealthConfig | null {
  const health = optionalObject(value, label);
  if (health === null) return null;
  const readWholeNumber = (field: string) => {
    const number = health[field] ?? 0;
    if (typeof number === "number" && number >= 0 && Number.isInteger(number)) return number;
    throw failure("invalid", `${label}.${field}: ${JSON.stringify(number)} is not a whole number`);
  };
  return {
    test: requireStringList(health["Test"] ?? [], `${label}.Test`),
    intervalNs: readWholeNumber("Interval"),
    timeoutNs: readWholeNumber("Timeout"),
    startPeriodNs: readWholeNumber("StartPeriod"),
    startIntervalNs: readWholeNumber("StartInterval"),
    retries: readWholeNumber("Retries"),
  };
}

function parseHistory(value: unknown, label: string): Image["history"] {
  if (value === undefined || value === null) return [];
  if (!Array.isArray(value)) throw failure("invalid", `${label}: history is not a list`);
  return value.map((step: unknown) => {
    const record = requireObject(step, `${label}: history`);
    return {
      createdAt: parseInstant(record["created"]),
      createdBy: stringOr(record["created_by"], ""),
      comment: stringOr(record["comment"], ""),
      emptyLayer: record["empty_layer"] === true,
    };
  });
}

function parseContainer(json: Readonly<Record<string, unknown>>): Pick<ConfigFile, "container"> {
  const id = stringOr(json["container"], "");
  const config = json["container_config"] as { readonly Image?: unknown } | null | undefined;
  return id === "" ? {} : { container: { id, image: stringOr(config?.Image, "") } };
}

/**
 * Parses the inline build cache. Malformed steps are skipped, because they only cause cache misses.
 */
function parseSteps(value: unknown): Pick<ConfigFile, "buildSteps"> {
  if (!Array.isArray(value)) return {};
  const steps = value.filter(
    (step: Partial<SharedStep> | null): step is SharedStep =>
      typeof step?.key === "string" &&
      (step.diffId === null || isDigest(String(step.diffId))) &&
      Number.isSafeInteger(step.createdAt) &&
      typeof step.description === "string",
  );
  return { buildSteps: steps };
}

function parseInstant(value: unknown): InstantMs | null {
  if (typeof value !== "string") return null;
  const ms = Date.parse(value);
  return Number.isNaN(ms) ? null : (ms as InstantMs);
}
