/** An image's configuration (OCI image-spec config.md, docker's v1 format is the same): read from JSON, and written for an import. */

import type { InstantMs } from "../../lib/clock.ts";
import { failure } from "../../lib/errors.ts";
import { checkJsonLimits } from "../../lib/json-limits.ts";
import type { Image, ImageConfig, SharedStep } from "../../model/image.ts";
import type { HealthConfig } from "../../model/task.ts";
import { checkConfigSize } from "../dockerfile/image-size.ts";
import { isDigest } from "./content-store.ts";
import { listOf, parseJson, parseStoredJson, recordOf, recordOrNull, stringOr } from "./json.ts";
import { type Platform, platformName, platformRank } from "./platform.ts";

/** An image without what only its store knows: id, tags, sizes. */
export type ConfigFile = Omit<Image, "id" | "tags" | "digests" | "sizeBytes" | "parentId">;

/** Most layers that one image may have; overlayfs and docker's own limit is near it. */
export const layersMax = 127;
/** Others than Shoal pass over it. */
const stepsField = "shoal.build.steps.v1";

/** Parses and checks a configuration. `what` names it in errors. Throws ShoalError("invalid"). */
export function parseConfig(bytes: Uint8Array, what: string): ConfigFile {
  return configOf(parseJson(bytes, what), what);
}

/** Parses the configuration of an image that this node already has. */
export function parseStoredConfig(bytes: Uint8Array, what: string): ConfigFile {
  return configOf(parseStoredJson(bytes, what), what);
}

function configOf(value: unknown, what: string): ConfigFile {
  const json = recordOf(value, what);
  const rootfs = recordOf(json["rootfs"], `${what}: rootfs`);
  if (rootfs["type"] !== undefined && rootfs["type"] !== "layers") {
    throw failure("invalid", `${what}: rootfs type ${JSON.stringify(rootfs["type"])} is unknown`);
  }
  const diffIds = listOf(rootfs["diff_ids"] ?? [], `${what}: rootfs.diff_ids`);
  for (const id of diffIds) {
    if (!isDigest(id)) throw failure("invalid", `${what}: ${id} is not a sha256 digest`);
  }
  if (diffIds.length > layersMax) {
    throw failure(
      "invalid",
      `${what}: it has ${diffIds.length} layers, more than ${layersMax} can be mounted`,
    );
  }
  const run = recordOrNull(json["config"], `${what}: config`) ?? {};
  return {
    createdAt: instantOf(json["created"]),
    author: stringOr(json["author"], ""),
    comment: stringOr(json["comment"], ""),
    os: stringOr(json["os"], ""),
    architecture: stringOr(json["architecture"], ""),
    variant: stringOr(json["variant"], ""),
    diffIds,
    config: parseRun(run, what),
    history: parseHistory(json["history"], what),
    ...parseContainer(json),
    ...parseSteps(json[stepsField]),
  };
}

/** The configuration as bytes; parseConfig of them gives the same value. */
export function writeConfig(file: ConfigFile): Uint8Array {
  const { config } = file;
  const set = (names: readonly string[]) =>
    names.length === 0 ? undefined : Object.fromEntries(names.map((name) => [name, {}]));
  const time = (at: InstantMs | null) => (at === null ? undefined : new Date(at).toISOString());
  const json = {
    architecture: file.architecture,
    ...(file.variant === "" ? {} : { variant: file.variant }),
    os: file.os,
    created: time(file.createdAt),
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
      ExposedPorts: set(config.exposedPorts),
      Volumes: set(config.volumes),
      Healthcheck: config.health === null ? undefined : writeHealth(config.health),
      Shell: config.shell.length === 0 ? undefined : config.shell,
      OnBuild: config.onBuild.length === 0 ? undefined : config.onBuild,
      ArgsEscaped: config.argsEscaped || undefined,
    },
    rootfs: { type: "layers", diff_ids: file.diffIds },
    history: file.history.map((step) => ({
      created: time(step.createdAt),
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

/** The settings of an image that has no configuration. */
export const emptyRun: ImageConfig = {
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

/** A health check as configurations have it; docker leaves out what is 0. */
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

/** Null when the image suits `wanted`, a platform or an architecture of any variant; otherwise docker's refusal. */
export function platformProblem(
  image: Platform,
  reference: string,
  wanted: Platform | string,
): string | null {
  const platform =
    typeof wanted === "string" ? { os: "linux", architecture: wanted, variant: "" } : wanted;
  const variant = typeof wanted === "string" ? "" : image.variant;
  const offered = image.architecture === "" ? null : { ...image, variant };
  if (platformRank(platform, offered) !== null) return null;
  return `image with reference ${reference} was found but its platform (${platformName(image)}) does not match the specified platform (${platformName(platform)})`;
}

/** Throws ShoalError("not-found") unless each image is for one of `platforms` and each platform has an image. */
export function requirePlatforms(
  images: ReadonlyMap<string, Platform>,
  platforms: readonly Platform[],
): void {
  const named = [...images];
  const problems = [
    ...named.map(([name, image]) => platforms.map((one) => platformProblem(image, name, one))),
    ...platforms.map((one) => named.map(([name, image]) => platformProblem(image, name, one))),
  ];
  const [problem] = problems.find((row) => row.length > 0 && !row.includes(null)) ?? [];
  if (problem) throw failure("not-found", problem);
}

function parseRun(run: Readonly<Record<string, unknown>>, what: string): ImageConfig {
  const keys = (value: unknown, field: string) =>
    Object.keys(recordOrNull(value, `${what}: config.${field}`) ?? {});
  const labels = recordOrNull(run["Labels"], `${what}: config.Labels`) ?? {};
  return {
    env: listOf(run["Env"] ?? [], `${what}: config.Env`),
    entrypoint: listOf(run["Entrypoint"] ?? [], `${what}: config.Entrypoint`),
    command: listOf(run["Cmd"] ?? [], `${what}: config.Cmd`),
    workingDir: stringOr(run["WorkingDir"], ""),
    user: stringOr(run["User"], ""),
    labels: Object.fromEntries(Object.entries(labels).map(([key, value]) => [key, String(value)])),
    stopSignal: stringOr(run["StopSignal"], "") || null,
    exposedPorts: keys(run["ExposedPorts"], "ExposedPorts"),
    volumes: keys(run["Volumes"], "Volumes"),
    health: parseHealth(run["Healthcheck"], `${what}: config.Healthcheck`),
    shell: listOf(run["Shell"] ?? [], `${what}: config.Shell`),
    onBuild: listOf(run["OnBuild"] ?? [], `${what}: config.OnBuild`),
    argsEscaped: run["ArgsEscaped"] === true,
  };
}

function parseHealth(value: unknown, what: string): HealthConfig | null {
  const health = recordOrNull(value, what);
  if (health === null) return null;
  const count = (field: string) => {
    const number = health[field] ?? 0;
    if (typeof number === "number" && number >= 0 && Number.isInteger(number)) return number;
    throw failure("invalid", `${what}.${field}: ${JSON.stringify(number)} is not a whole number`);
  };
  return {
    test: listOf(health["Test"] ?? [], `${what}.Test`),
    intervalNs: count("Interval"),
    timeoutNs: count("Timeout"),
    startPeriodNs: count("StartPeriod"),
    startIntervalNs: count("StartInterval"),
    retries: count("Retries"),
  };
}

function parseHistory(value: unknown, what: string): Image["history"] {
  if (value === undefined || value === null) return [];
  if (!Array.isArray(value)) throw failure("invalid", `${what}: history is not a list`);
  return value.map((step: unknown) => {
    const record = recordOf(step, `${what}: history`);
    return {
      createdAt: instantOf(record["created"]),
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

/** Steps of the image's build; those that cannot be read only cost time, so they are passed over. */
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

function instantOf(value: unknown): InstantMs | null {
  if (typeof value !== "string") return null;
  const ms = Date.parse(value);
  return Number.isNaN(ms) ? null : (ms as InstantMs);
}
