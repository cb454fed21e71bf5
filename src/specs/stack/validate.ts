/** Interpolates one stack file and validates it against the schema, with the Docker CLI's messages. */
import { failure } from "../../lib/errors.ts";
import { goDurationNs } from "../../lib/go-duration.ts";
import { resolvePlainScalar, YamlTimestamp } from "../../lib/yaml-scalars.ts";
import { type Kind, newestMinorVersion, type Shape, stackFileShape } from "./schema.ts";
import { type Environment, substitute } from "./substitute.ts";
import { type Dict, isDict } from "./yaml-node.ts";

export interface ValidationContext {
  readonly environment: Environment;
  /** Called with the path of each key that is accepted but has no effect. */
  ignore(key: string): void;
  warn(message: string): void;
}
interface Context extends ValidationContext {
  readonly minor: number;
}

/** Returns the file format version. A missing version and `3` mean the newest one. */
export function parseVersion({ version = "" }: Dict): string {
  if (typeof version !== "string")
    throw failure("invalid", "version must be a string; put it in quotes");
  return version === "" || version === "3" ? `3.${newestMinorVersion}` : version;
}

/** Returns the document with its variables replaced and without `x-` keys. Throws `invalid`. */
export function validateDocument(document: Dict, context: ValidationContext): Dict {
  const version = parseVersion(document);
  const minor = Number(/^3\.(0|[1-9]\d*)$/.exec(version)?.[1]);
  if (!(minor <= newestMinorVersion)) {
    throw failure("invalid", `unsupported Compose file version: ${version}`);
  }
  return check(document, stackFileShape, "", { ...context, minor }) as Dict;
}

function validationError(path: string, problem: string): Error {
  return failure("invalid", `${path || "(root)"} ${problem}`);
}

function check(rawValue: unknown, shape: Shape, path: string, context: Context): unknown {
  const value =
    typeof rawValue === "string" ? interpolate(rawValue, shape, path, context) : rawValue;
  if (!shape.kinds.some((kind) => isKind(value, kind, shape))) {
    const [first, ...others] = shape.kinds;
    const kinds =
      others.length === 0 ? first : `${shape.kinds.slice(0, -1).join(", ")} or ${others.at(-1)}`;
    const isScalar = value !== null && !isDict(value) && !Array.isArray(value);
    const hint = isScalar && shape.kinds.includes("string") ? "; put the value in quotes" : "";
    throw validationError(path, `must be a ${kinds}${hint}`);
  }
  if (Array.isArray(value)) return checkList(value, shape, path, context);
  if (isDict(value)) return checkMapping(value, shape, path, context);
  if (shape.unsigned && Number(value) < 0)
    throw validationError(path, "Must be greater than or equal to 0");
  if (shape.duration && goDurationNs(String(value)) === null) {
    throw validationError(
      path,
      `Does not match format 'duration': "${value}" is not a duration such as 30s or 1m30s`,
    );
  }
  if (shape.choices?.includes(String(value)) === false) {
    const choices = shape.choices.map((choice) => `"${choice}"`).join(", ");
    throw validationError(path, `must be one of the following: ${choices}`);
  }
  return value;
}

function isKind(value: unknown, kind: Kind, shape: Shape): boolean {
  switch (kind) {
    case "string":
      return (
        typeof value === "string" || (shape.printed === true && value instanceof YamlTimestamp)
      );
    case "number":
      return typeof value === "bigint" || Number.isFinite(value);
    case "integer":
      return typeof value === "bigint" || Number.isInteger(value);
    case "boolean":
      return typeof value === "boolean";
    case "null":
      return value === null;
    case "mapping":
      return isDict(value);
    case "list":
      return Array.isArray(value);
    default:
      return kind satisfies never;
  }
}

function interpolate(text: string, shape: Shape, path: string, context: Context): unknown {
  const result = substitute(text, context.environment, path, context.warn);
  if (result === text || !shape.casts) return result;
  const [kind] = shape.kinds;
  if (kind === "boolean" && /^(y|yes|true|on)$/i.test(result)) return true;
  if (kind === "boolean" && /^(n|no|false|off)$/i.test(result)) return false;
  if (kind === "integer" && /^[-+]?\d{1,19}$/.test(result)) return BigInt(result);
  if (kind === "number" && ["number", "bigint"].includes(typeof resolvePlainScalar(result))) {
    return Number(result);
  }
  throw failure(
    "invalid",
    `error while interpolating ${path}: failed to cast to expected type: invalid ${kind}: ${JSON.stringify(result)}`,
  );
}

function checkList(
  list: readonly unknown[],
  shape: Shape,
  path: string,
  context: Context,
): unknown[] {
  const seen = new Map<string, number>();
  return list.map((rawValue, index) => {
    const item = check(rawValue, shape.items ?? shape, `${path}.${index}`, context);
    if (!shape.unique) return item;
    const identity = JSON.stringify(item, (_key, value: unknown) => {
      if (isDict(value))
        return Object.entries(value)
          .sort(([a], [b]) => (a < b ? -1 : 1))
          .flat();
      return typeof value === "bigint" ? [String(value)] : value;
    });
    const first = seen.get(identity);
    if (first !== undefined)
      throw validationError(path, `array items[${first},${index}] must be unique`);
    seen.set(identity, index);
    return item;
  });
}

function checkMapping(mapping: Dict, shape: Shape, path: string, context: Context): Dict {
  const requiresVersion = (minor: number) => `requires version "3.${minor}" or later`;
  if ((shape.mappingSince ?? 0) > context.minor) {
    throw validationError(
      path,
      `must be a string; the long syntax ${requiresVersion(shape.mappingSince ?? 0)}`,
    );
  }
  const entries = Object.entries(mapping).flatMap(([key, value]): [string, unknown][] => {
    const childPath = path === "" ? key : `${path}.${key}`;
    const keyShape = shapeOfKey(shape, key);
    const notAllowed = `Additional property ${key} is not allowed`;
    if (keyShape !== undefined) {
      if ((keyShape.since ?? 0) <= context.minor)
        return [[key, check(value, keyShape, childPath, context)]];
      throw validationError(path, `${notAllowed}; it ${requiresVersion(keyShape.since ?? 0)}`);
    }
    if (shape.others === undefined || (shape.others === "extensions" && !key.startsWith("x-"))) {
      throw validationError(path, notAllowed);
    }
    if (shape.others === "ignored") context.ignore(childPath);
    checkVariables(value, childPath, context.environment ?? {});
    return [];
  });
  const missing = shape.required?.find((key) => !Object.hasOwn(mapping, key));
  if (missing !== undefined) throw validationError(path, `${missing} is required`);
  return Object.fromEntries(entries);
}

function shapeOfKey({ keys = {}, names, values }: Shape, key: string): Shape | undefined {
  if (Object.hasOwn(keys, key)) return keys[key];
  return names?.test(key) ? values : undefined;
}

/** A malformed or missing required variable is an error even in a value that is not used. */
function checkVariables(value: unknown, path: string, environment: Environment): void {
  if (typeof value === "string") substitute(value, environment, path, () => {});
  if (!isDict(value) && !Array.isArray(value)) return;
  for (const [key, child] of Object.entries(value)) {
    checkVariables(child, `${path}.${key}`, environment);
  }
}
