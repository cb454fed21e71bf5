/** Parses the options of the log drivers, with Docker's error messages (moby daemon/logger). */
import { failure } from "../lib/errors.ts";
import { type FeatureLevel, featureLevels } from "./feature-level.ts";
import { forwardingDrivers, type LogForward, type LogSource } from "./log-forwarding.ts";
import { type LogOptionValues, parseBool, parseBytes } from "./log-option-values.ts";
import { expandTag, type LoggedContainer, usesFullLogInfo } from "./log-tag.ts";
import type { TaskSpec } from "./task.ts";

export interface LogOptions {
  readonly maxSizeBytes: number | null;
  readonly maxFiles: number;
  readonly mode: "blocking" | "non-blocking";
  readonly maxBufferBytes: number;
  readonly compress: boolean;
}

/** The log drivers other than `none`, each with the feature level that managers and nodes need. */
const driverLevels: ReadonlyMap<string, FeatureLevel> = new Map([
  ...[...forwardingDrivers].map(([name, { level }]) => [name, level] as const),
  ["journald", featureLevels.liveMtu],
  ["json-file", featureLevels.initial],
  ["local", featureLevels.secrets],
]);

/** The log drivers other than `none`. */
export const logDrivers: readonly string[] = [...driverLevels.keys()].sort();

/** Docker's default for max-buffer-size. */
const bufferBytesDefault: number = 1024 * 1024;
/** The default limits of the `local` driver, as in Docker. */
const localDefaults = { maxSizeBytes: 20_000_000, maxFiles: 5, compress: true };
const jsonFileDefaults = { maxSizeBytes: null, maxFiles: 1, compress: false };
const rotationOptions = ["max-size", "max-file", "compress"];
/** Options that select the output of `docker logs --details`. */
const details = ["labels", "labels-regex", "env", "env-regex", "tag"];
/** Options that every driver accepts. */
const commonOptions = ["mode", "max-buffer-size"];
/** Options for the local copy that `docker logs` reads if a driver sends the lines elsewhere. */
const cacheOptions = ["disabled", ...rotationOptions].map((name) => `cache-${name}`);
const noIdentity = { id: "", name: "", imageId: "", imageRef: "" };
const noContainer: LoggedContainer = {
  ...noIdentity,
  entrypoint: [],
  args: [],
  createdAt: 0,
  labels: {},
  env: [],
  logPath: "",
};

/**
 * Applies the node's default log driver if the request names none. If the request uses that driver,
 * the node's options fill in the missing ones (moby daemon/logs.go).
 */
export function withDefaultLog<R extends { readonly logDriver: TaskSpec["logDriver"] }>(
  request: R,
  nodeDefault: TaskSpec["logDriver"],
): R {
  const name = request.logDriver?.name || nodeDefault?.name;
  if (nodeDefault === null || nodeDefault.name !== name) return request;
  const options = { ...nodeDefault.options, ...request.logDriver?.options };
  return { ...request, logDriver: { name, options } };
}

/**
 * Limits the log of a task unless its options set a size. All of its files together take 1% of the
 * disk, but at least 5 MB and at most 100 MB.
 */
export function withTaskLogLimit(
  driver: TaskSpec["logDriver"],
  diskBytes: number,
): TaskSpec["logDriver"] {
  const name = driver?.name || "json-file";
  const options = driver?.options ?? {};
  const prefix = forwardingDrivers.has(name) ? "cache-" : "";
  const hasSizeOption = prefix !== "" || name === "json-file" || name === "local";
  if (!hasSizeOption || options[`${prefix}max-size`] !== undefined) return driver;
  const { maxSizeBytes, maxFiles } = localDefaults;
  const fileBytes = Math.min(maxSizeBytes, diskBytes / 100 / maxFiles);
  if (name !== "json-file" && fileBytes === maxSizeBytes) return driver;
  const limit = {
    [`${prefix}max-size`]: `${Math.max(1, Math.floor(fileBytes / 1_000_000))}m`,
    [`${prefix}max-file`]: String(maxFiles),
  };
  return { name, options: { ...limit, ...options } };
}

/**
 * Parses a driver's options. Returns null if no log is stored. Throws ShoalError("invalid") with
 * Docker's message for an unsupported driver or option.
 */
export function parseLogOptions(driver: TaskSpec["logDriver"]): LogOptions | null {
  const name = driver?.name || "json-file";
  const options = driver?.options ?? {};
  if (name === "none") return null;
  const delivery = parseDeliveryMode(options);
  if (!logDrivers.includes(name)) {
    // Client libraries compare this message with Docker's exact text.
    throw failure("invalid", `error looking up logging plugin ${name}: plugin "${name}" not found`);
  }
  const forwarding = forwardingDrivers.get(name);
  const supported = new Set([
    ...commonOptions,
    ...(forwarding === undefined ? [] : [...forwarding.options, ...cacheOptions]),
    ...(name === "json-file" || name === "local" ? rotationOptions : []),
    ...details,
  ]);
  const unknown = Object.keys(options).find((key) => !supported.has(key));
  if (unknown !== undefined) {
    const driverDescription = name === "local" ? "log driver local" : `${name} log driver`;
    throw failure("invalid", `unknown log opt '${unknown}' for ${driverDescription}`);
  }
  selectLogDetails({ name, options }, noContainer, "", () => false);
  if (forwarding === undefined) {
    // With journald, `docker logs` reads a local copy.
    const defaults = name === "json-file" ? jsonFileDefaults : localDefaults;
    return { ...delivery, ...parseRotation(options, defaults) };
  }
  const noSource = { ...noIdentity, command: "", createdAt: "", tag: "", attributes: {} };
  forwarding.parse(options, delivery, noSource);
  if (parseBool(options["cache-disabled"] || "false")) return null;
  const cache = Object.entries(options)
    .filter(([key]) => cacheOptions.includes(key))
    .map(([key, value]) => [key.slice("cache-".length), value]);
  return { ...delivery, ...parseRotation(Object.fromEntries(cache), localDefaults) };
}

/** Returns true if the driver, or an option for the node's default driver, names a log receiver. */
export function forwardsLogs(driver: TaskSpec["logDriver"]): boolean {
  return namedDrivers(driver).some((name) => forwardingDrivers.has(name));
}

/** Returns the feature level that a release needs to support the driver and its options. */
export function logDriverLevel(driver: TaskSpec["logDriver"]): FeatureLevel {
  if (driver !== null && usesTeamsOptions(driver)) return featureLevels.teams;
  const levels = namedDrivers(driver).map((name) => driverLevels.get(name) ?? 0);
  return Math.max(featureLevels.initial, ...levels) as FeatureLevel;
}

/** Returns true if an option was added to its driver in `featureLevels.teams`. */
function usesTeamsOptions({ name, options }: NonNullable<TaskSpec["logDriver"]>): boolean {
  if (name === "none") return false;
  return (
    "fluentd-read-timeout" in options ||
    (name === "local" && details.some((option) => option in options)) ||
    usesFullLogInfo(options["tag"] ?? "")
  );
}

/** Returns the driver's name, and the prefixes of its options, which can name the node's default driver. */
function namedDrivers(driver: TaskSpec["logDriver"]): readonly string[] {
  if (driver === null || driver.name === "none") return [];
  const prefixes = Object.keys(driver.options).map((key) => key.split("-")[0] ?? "");
  return [...new Set([driver.name, ...prefixes])];
}

/**
 * Returns where and how a container's lines are sent, or null if its driver has no receiver.
 * `details` is the result of `selectLogDetails`.
 */
export function buildLogForward(
  { name, options }: NonNullable<TaskSpec["logDriver"]>,
  container: Omit<LogSource, "tag" | "attributes">,
  details: Readonly<Record<string, string>>,
): LogForward | null {
  const { tag = container.id.slice(0, 12), ...attributes } = details;
  const source = { ...container, tag, attributes };
  return forwardingDrivers.get(name)?.parse(options, parseDeliveryMode(options), source) ?? null;
}

type Rotation = Pick<LogOptions, "maxSizeBytes" | "maxFiles" | "compress">;

function parseRotation(options: LogOptionValues, defaults: Rotation): Rotation {
  const maxSizeBytes =
    options["max-size"] === undefined ? defaults.maxSizeBytes : parseMaxSize(options["max-size"]);
  const maxFiles =
    options["max-file"] === undefined ? defaults.maxFiles : parseMaxFiles(options["max-file"]);
  const compress =
    options["compress"] === undefined ? defaults.compress : parseBool(options["compress"]);
  if (compress && options["compress"] !== undefined && (maxSizeBytes === null || maxFiles < 2)) {
    throw failure(
      "invalid",
      "compress cannot be true when max-file is less than 2 or max-size is not set",
    );
  }
  return { maxSizeBytes, maxFiles, compress: compress && maxFiles > 1 };
}

export type LogPatternOption = "labels-regex" | "env-regex";

/** Returns the driver's regular expressions by option. `patterns/log-patterns.ts` checks and runs them. */
export function getLogPatterns(
  driver: TaskSpec["logDriver"],
): readonly (readonly [LogPatternOption, string])[] {
  if (driver === null || driver.name === "none") return [];
  return (["labels-regex", "env-regex"] as const).flatMap((option) => {
    const text = driver.options[option] ?? "";
    return text === "" ? [] : [[option, text] as const];
  });
}

/**
 * Returns the details that `docker logs --details` adds to each log line. `matches` tests a name
 * against an option's pattern. `hostname` is the node's.
 */
export function selectLogDetails(
  driver: NonNullable<TaskSpec["logDriver"]>,
  container: LoggedContainer,
  hostname: string,
  matches: (option: LogPatternOption, name: string) => boolean,
): Readonly<Record<string, string>> {
  const selected = new Map<string, string>();
  const collect = (option: "labels" | "env", pairs: readonly (readonly [string, string])[]) => {
    const names = new Set((driver.options[option] ?? "").split(","));
    for (const [name, value] of pairs) {
      if (names.has(name) || matches(`${option}-regex`, name)) selected.set(name, value);
    }
  };
  collect("labels", Object.entries(container.labels));
  collect(
    "env",
    container.env.map((entry) => {
      const equals = entry.indexOf("=");
      return [entry.slice(0, equals), entry.slice(equals + 1)];
    }),
  );
  const { tag } = driver.options;
  if (tag && !selected.has("tag")) {
    selected.set("tag", expandTag(tag, { container, driver, hostname, attributes: selected }));
  }
  return Object.fromEntries([...selected].sort(([a], [b]) => (a < b ? -1 : 1)));
}

/**
 * Returns the fields of a container's journal entries. `details` is the result of
 * `selectLogDetails`.
 */
export function buildJournalFields(
  { id, name, imageRef }: LoggedContainer,
  details: Readonly<Record<string, string>>,
): Readonly<Record<string, string>> {
  const { tag = id.slice(0, 12), ...selected } = details;
  // The journal accepts only upper-case letters, digits and underscores, and no leading underscore.
  const fieldName = (text: string) =>
    text
      .replace(/[^a-z0-9]/gi, "_")
      .replace(/^_+/, "")
      .toUpperCase();
  const extra = Object.entries(selected).map(([key, value]) => [fieldName(key), value] as const);
  return {
    CONTAINER_ID: id.slice(0, 12),
    CONTAINER_ID_FULL: id,
    CONTAINER_NAME: name,
    CONTAINER_TAG: tag,
    IMAGE_NAME: imageRef,
    SYSLOG_IDENTIFIER: tag,
    ...Object.fromEntries(extra.filter(([key]) => !["", "MESSAGE", "PRIORITY"].includes(key))),
  };
}

function parseDeliveryMode(
  options: Readonly<Record<string, string>>,
): Pick<LogOptions, "mode" | "maxBufferBytes"> {
  const mode = options["mode"] || "blocking";
  if (mode !== "blocking" && mode !== "non-blocking") {
    throw failure("invalid", `logger: logging mode not supported: ${mode}`);
  }
  const buffer = options["max-buffer-size"];
  if (buffer === undefined) return { mode, maxBufferBytes: bufferBytesDefault };
  if (mode !== "non-blocking") {
    throw failure(
      "invalid",
      "logger: 'max-buffer-size' log opt is only supported with 'mode=non-blocking'",
    );
  }
  return { mode, maxBufferBytes: parseBytes(buffer, 1024) };
}

/** Parses max-size. Returns null for no limit. As in Docker, the units are powers of 1000. */
function parseMaxSize(text: string): number | null {
  return text === "-1" ? null : parseBytes(text, 1000);
}

function parseMaxFiles(text: string): number {
  if (!/^[-+]?\d+$/.test(text)) {
    throw failure("invalid", `strconv.Atoi: parsing "${text}": invalid syntax`);
  }
  if (Number(text) < 1) throw failure("invalid", "max-file cannot be less than 1");
  return Number(text);
}
