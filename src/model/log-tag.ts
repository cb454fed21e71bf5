/** Expands the log option `tag` with the fields and methods of Docker's `logger.Info`. */
import { dockerFunctions } from "../lib/docker-template-functions.ts";
import { failure } from "../lib/errors.ts";
import { compileTemplate, TemplateMethod } from "../lib/go-template.ts";
import { TemplateError, templateBudget } from "../lib/go-template-limits.ts";
import { defaultTimeLayout, formatGoTime } from "../lib/go-time.ts";
import { goFunctions } from "../lib/go-values.ts";
import type { Labels } from "./stored.ts";

export interface LoggedContainer {
  readonly id: string;
  readonly name: string;
  readonly imageId: string;
  readonly imageRef: string;
  readonly entrypoint: readonly string[];
  readonly args: readonly string[];
  readonly createdAt: number;
  readonly labels: Labels;
  readonly env: readonly string[];
  readonly logPath: string;
}

export interface TagContext {
  readonly container: LoggedContainer;
  readonly driver: { readonly name: string; readonly options: Labels };
  /** The host name of the node, not of the container. */
  readonly hostname: string;
  /** The labels and variables that the driver's options select. */
  readonly attributes: ReadonlyMap<string, string>;
}

const addedFunctions = Object.keys(dockerFunctions).filter((name) => !(name in goFunctions));
/** Matches the fields and functions that releases before `featureLevels.teams` do not have. */
const addedNames = new RegExp(
  `\\.(Hostname|Command|Config|Container[A-Z]\\w+|LogPath|ExtraAttributes)\\b|(?<![$.\\w])(${addedFunctions.join("|")})\\b`,
);

/** Returns true if the template uses more than the IDs, the names and Go's basic functions. */
export function usesFullLogInfo(template: string): boolean {
  return template
    .split("{{")
    .slice(1)
    .map((part) => part.split("}}", 1)[0] ?? "")
    .filter((action) => !/^-?\s*\/\*/.test(action))
    .some((action) => addedNames.test(action.replace(/"(?:[^"\\]|\\.)*"|`[^`]*`/g, "")));
}

/** Throws ShoalError("invalid") if the template is malformed or names an unknown field. */
export function expandTag(template: string, context: TagContext): string {
  const fields = infoFields(context);
  const methods = infoMethods(context, fields);
  const getField = (value: unknown, name: string): unknown => {
    // As in Go, a missing key of a map prints "<no value>".
    if (value instanceof Map) return value.get(name);
    const members = value instanceof Date ? timeMethods(value) : value === fields ? methods : {};
    if (Object.hasOwn(members, name)) return members[name];
    throw new TemplateError(`can't evaluate field ${name}`);
  };
  return compileTemplate(template, {
    name: "log-tag",
    functions: dockerFunctions,
    hasMethods: true,
    getField,
    createError: (reason) => failure("invalid", reason),
    budget: templateBudget(),
  })(fields);
}

type Members = Readonly<Record<string, unknown>>;

function infoFields({ container, driver }: TagContext): Members {
  const [path = "", ...args] = [...container.entrypoint, ...container.args];
  return {
    Config: new Map(Object.entries(driver.options)),
    ContainerID: container.id,
    ContainerName: `/${container.name}`,
    ContainerEntrypoint: path,
    ContainerArgs: args,
    ContainerImageID: container.imageId,
    ContainerImageName: container.imageRef,
    ContainerCreated: new Date(container.createdAt),
    ContainerEnv: container.env,
    ContainerLabels: new Map(Object.entries(container.labels)),
    LogPath: ["", "json-file"].includes(driver.name) ? container.logPath : "",
    DaemonName: "docker",
  };
}

/** Returns the fields together with the methods. A method without arguments is its result. */
function infoMethods({ container, hostname, attributes }: TagContext, fields: Members): Members {
  return {
    ...fields,
    ID: container.id.slice(0, 12),
    FullID: container.id,
    Name: container.name,
    ImageID: container.imageId.replace(/^sha256:/, "").slice(0, 12),
    ImageFullID: container.imageId,
    ImageName: container.imageRef,
    Hostname: hostname,
    Command: [...container.entrypoint, ...container.args].join(" "),
    // The argument is a Go function that renames the keys. A template can only pass nil.
    ExtraAttributes: new TemplateMethod(1, () => attributes),
  };
}

function timeMethods(time: Date): Members {
  const ms = time.getTime();
  return {
    Format: new TemplateMethod(1, (layout) => formatGoTime(time, String(layout))),
    String: formatGoTime(time, defaultTimeLayout),
    UTC: time,
    Unix: Math.floor(ms / 1000),
    UnixMilli: ms,
    UnixNano: `${ms}000000`,
    Year: time.getUTCFullYear(),
    Month: formatGoTime(time, "January"),
    Day: time.getUTCDate(),
    Hour: time.getUTCHours(),
    Minute: time.getUTCMinutes(),
    Second: time.getUTCSeconds(),
  };
}
