/** Log drivers and their options, in docker's words (moby daemon/logger): json-file, local, journald and none. */
import { failure } from "../lib/errors.ts";
import { compileTemplate } from "../lib/go-template.ts";
import { TemplateError, templateBudget } from "../lib/go-template-limits.ts";
import { goFunctions } from "../lib/go-values.ts";
import type { Labels } from "./stored.ts";
import type { TaskSpec } from "./task.ts";

export interface LogOptions {
  readonly maxSizeBytes: number | null;
  readonly maxFiles: number;
  readonly mode: "blocking" | "non-blocking";
  readonly maxBufferBytes: number;
  readonly compress: boolean;
}

/** The log drivers that keep a container's output. */
export const logDrivers: readonly string[] = ["journald", "json-file", "local"];

/** Docker's max-buffer-size. */
const bufferBytesDefault: number = 1024 * 1024;
/** The limits of `local` unless others are given, as in docker. */
const localDefaults = { maxSizeBytes: 20_000_000, maxFiles: 5, compress: true };
const jsonFileDefaults = { maxSizeBytes: null, maxFiles: 1, compress: false };
const sizes = ["max-size", "max-file", "compress"];
/** Options that say what `docker logs --details` tells. */
const details = ["labels", "labels-regex", "env", "env-regex", "tag"];
/** Options of every driver. */
const common = ["mode", "max-buffer-size"];

/** The driver that a request comes to: the node's own where it names none, whose options also complete those of the same driver (moby daemon/logs.go). */
export function withDefaultLog<R extends { readonly logDriver: TaskSpec["logDriver"] }>(
  request: R,
  own: TaskSpec["logDriver"],
): R {
  const name = request.logDriver?.name || own?.name;
  if (own === null || own.name !== name) return request;
  const options = { ...own.options, ...request.logDriver?.options };
  return { ...request, logDriver: { name, options } };
}

/** Null: nothing is kept. Throws invalid, in docker's words, for a driver or an option that does not exist here. */
export function logOptionsOf(driver: TaskSpec["logDriver"]): LogOptions | null {
  const name = driver?.name || "json-file";
  const given = driver?.options ?? {};
  if (name === "none") return null;
  const delivery = deliveryOf(given);
  if (!logDrivers.includes(name)) {
    // Docker's words, which libraries compare whole.
    throw failure("invalid", `error looking up logging plugin ${name}: plugin "${name}" not found`);
  }
  const known = new Set([
    ...common,
    ...(name === "journald" ? [] : sizes),
    ...(name === "local" ? [] : details),
  ]);
  const unknown = Object.keys(given).find((key) => !known.has(key));
  if (unknown !== undefined) {
    const whose = name === "local" ? "log driver local" : `${name} log driver`;
    throw failure("invalid", `unknown log opt '${unknown}' for ${whose}`);
  }
  tagOf(given["tag"] ?? "", { id: "", name: "", imageId: "", imageRef: "" });
  // With journald, `docker logs` reads a local copy.
  const usual = name === "json-file" ? jsonFileDefaults : localDefaults;
  const maxSizeBytes =
    given["max-size"] === undefined ? usual.maxSizeBytes : sizeOf(given["max-size"]);
  const maxFiles = given["max-file"] === undefined ? usual.maxFiles : countOf(given["max-file"]);
  const compress = given["compress"] === undefined ? usual.compress : compressOf(given["compress"]);
  if (compress && given["compress"] !== undefined && (maxSizeBytes === null || maxFiles < 2)) {
    throw failure(
      "invalid",
      "compress cannot be true when max-file is less than 2 or max-size is not set",
    );
  }
  return { ...delivery, maxSizeBytes, maxFiles, compress: compress && maxFiles > 1 };
}

export type LogPatternOption = "labels-regex" | "env-regex";
export type LoggedContainer = Tagged & { readonly labels: Labels; readonly env: readonly string[] };

/** Returns the driver's regular expressions by option. `patterns/log-patterns.ts` checks and runs them. */
export function logPatternsOf(
  driver: TaskSpec["logDriver"],
): readonly (readonly [LogPatternOption, string])[] {
  if (driver === null || driver.name === "none") return [];
  return (["labels-regex", "env-regex"] as const).flatMap((option) => {
    const text = driver.options[option] ?? "";
    return text === "" ? [] : [[option, text] as const];
  });
}

/** Returns the details that `docker logs --details` adds to a container's lines. `matches` tests a name against an option's pattern. */
export function logDetailsOf(
  driver: { readonly options: Readonly<Record<string, string>> },
  container: LoggedContainer,
  matches: (option: LogPatternOption, name: string) => boolean,
): Readonly<Record<string, string>> {
  const found = new Map<string, string>();
  const { tag } = driver.options;
  if (tag !== undefined && tag !== "") found.set("tag", tagOf(tag, container));
  const take = (option: "labels" | "env", pairs: readonly (readonly [string, string])[]) => {
    const names = new Set((driver.options[option] ?? "").split(","));
    for (const [name, value] of pairs) {
      if (names.has(name) || matches(`${option}-regex`, name)) found.set(name, value);
    }
  };
  take("labels", Object.entries(container.labels));
  take(
    "env",
    container.env.map((entry) => {
      const equals = entry.indexOf("=");
      return [entry.slice(0, equals), entry.slice(equals + 1)];
    }),
  );
  return Object.fromEntries([...found].sort(([a], [b]) => (a < b ? -1 : 1)));
}

/** Returns the fields of a container's journal entries. `details` is the result of `logDetailsOf`. */
export function journalFieldsOf(
  { id, name, imageRef }: Tagged,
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

interface Tagged {
  readonly id: string;
  readonly name: string;
  readonly imageId: string;
  readonly imageRef: string;
}

/** A tag's template with what docker gives it (moby daemon/logger/loginfo.go). */
function tagOf(text: string, { id, name, imageId, imageRef }: Tagged): string {
  const short = (long: string) => long.slice(0, 12);
  const fields = new Map([
    ["ID", short(id)],
    ["FullID", id],
    ["Name", name],
    ["ImageID", short(imageId.replace(/^sha256:/, ""))],
    ["ImageFullID", imageId],
    ["ImageName", imageRef],
    ["DaemonName", "docker"],
  ]);
  return compileTemplate(text, {
    name: "log-tag",
    functions: goFunctions,
    getField: (_value, field) => {
      const found = fields.get(field);
      if (found === undefined) throw new TemplateError(`can't evaluate field ${field}`);
      return found;
    },
    createError: (why) => failure("invalid", why),
    budget: templateBudget(),
  })({});
}

function deliveryOf(
  given: Readonly<Record<string, string>>,
): Pick<LogOptions, "mode" | "maxBufferBytes"> {
  const mode = given["mode"] || "blocking";
  if (mode !== "blocking" && mode !== "non-blocking") {
    throw failure("invalid", `logger: logging mode not supported: ${mode}`);
  }
  const buffer = given["max-buffer-size"];
  if (buffer === undefined) return { mode, maxBufferBytes: bufferBytesDefault };
  if (mode !== "non-blocking") {
    throw failure(
      "invalid",
      "logger: 'max-buffer-size' log opt is only supported with 'mode=non-blocking'",
    );
  }
  return { mode, maxBufferBytes: bytesOf(buffer, 1024) };
}

function compressOf(text: string): boolean {
  if (["1", "t", "T", "true", "TRUE", "True"].includes(text)) return true;
  if (["0", "f", "F", "false", "FALSE", "False"].includes(text)) return false;
  throw failure("invalid", `strconv.ParseBool: parsing "${text}": invalid syntax`);
}

/** Null: no limit. Sizes of logs are counted in thousands, as docker does. */
function sizeOf(text: string): number | null {
  return text === "-1" ? null : bytesOf(text, 1000);
}

function bytesOf(text: string, unit: 1000 | 1024): number {
  const match = /^(\d+(?:\.\d+)?)\s*([kmgt]?)i?b?$/i.exec(text.trim());
  const power = " kmgt".indexOf((match?.[2] || " ").toLowerCase());
  const bytes = Math.floor(Number(match?.[1] ?? 0) * unit ** power);
  if (match === null) throw failure("invalid", `invalid size: '${text}'`);
  if (bytes <= 0) throw failure("invalid", "max-size must be a positive number");
  return bytes;
}

function countOf(text: string): number {
  if (!/^[-+]?\d+$/.test(text)) {
    throw failure("invalid", `strconv.Atoi: parsing "${text}": invalid syntax`);
  }
  if (Number(text) < 1) throw failure("invalid", "max-file cannot be less than 1");
  return Number(text);
}
