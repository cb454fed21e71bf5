/**
 * Expands the templates in a service spec for each task. As in Docker, env, hostname, mounts,
 * secrets and configs can be templates (swarmkit template/).
 */

import { abbreviate } from "../lib/abbreviate.ts";
import { failure, ShoalError } from "../lib/errors.ts";
import { compileTemplate, type Dialect, type TemplateFunction } from "../lib/go-template.ts";
import { type TemplateBudget, TemplateError, templateBudget } from "../lib/go-template-limits.ts";
import { goFunctions } from "../lib/go-values.ts";
import type { ServiceSpec } from "./service.ts";
import { type ContainerSpec, formatSlot, type Mount, type Task, taskName } from "./task.ts";

/**
 * @limit Templates: Length of a host name's template, in characters. A host name also gets only
 * 1/250 of the steps and output.
 *
 * It is small because the leader expands it for every task.
 */
export const hostnameTemplateLengthMax = 1_024;
/** The share of the template limits that a host name may use. */
const hostnameBudgetShare = 1 / 250;

/** The task fields that templates can reference. */
export type TemplateTask = Pick<
  Task,
  "id" | "serviceId" | "serviceName" | "serviceLabels" | "slot" | "nodeId" | "jobIteration"
>;
/** The node that a task runs on, as templates see it. */
export interface TemplateNode {
  readonly hostname: string;
  readonly os: string;
  readonly architecture: string;
}

/**
 * Returns the container spec with all templates expanded. Throws ShoalError("invalid") with
 * Docker's message, such as "expanding hostname failed: …".
 */
export function expandContainerSpec(
  spec: ContainerSpec,
  task: TemplateTask,
  node: TemplateNode,
): ContainerSpec {
  const values = templateValues(task, node);
  const budget = templateBudget();
  const expand = (subject: string, text: string, detail = "") =>
    text.includes("{{")
      ? compileTemplate(text, createDialect(subject, {}, budget, detail))(values)
      : text;
  return {
    ...spec,
    env: spec.env.map((entry) => {
      const valueAt = entry.indexOf("=") + 1;
      const value = expand("env", entry.slice(valueAt), `expanding env ${quoted(entry)}: `);
      return entry.slice(0, valueAt) + value;
    }),
    hostname: spec.hostname === null ? null : expandHostnameOrThrow(spec.hostname, task, node),
    mounts: spec.mounts.map((mount) =>
      expandMount(mount, (part, text) => expand("mounts", text, `expanding ${part}: `)),
    ),
  };
}

/**
 * Expands only the host name, which peers on other nodes need. Returns an empty string if the host
 * name is unset or cannot be expanded.
 */
export function expandHostname(
  spec: Pick<ContainerSpec, "hostname">,
  task: TemplateTask,
  node: TemplateNode,
): string {
  try {
    return expandHostnameOrThrow(spec.hostname ?? "", task, node);
  } catch (error) {
    if (error instanceof ShoalError) return "";
    throw error;
  }
}

function expandHostnameOrThrow(text: string, task: TemplateTask, node: TemplateNode): string {
  if (!text.includes("{{")) return text;
  const dialect = createDialect("hostname", {}, templateBudget(hostnameBudgetShare));
  if (text.length > hostnameTemplateLengthMax) {
    throw dialect.createError(`the template has more than ${hostnameTemplateLengthMax} characters`);
  }
  return compileTemplate(text, dialect)(templateValues(task, node));
}

/** Expands the name of a volume on a manager, which does not know the task's node yet. */
export function expandVolumeName(source: string, task: TemplateTask): string {
  const dialect = createDialect("mounts", {}, templateBudget(hostnameBudgetShare));
  if (source.length > hostnameTemplateLengthMax) {
    throw dialect.createError(`the template has more than ${hostnameTemplateLengthMax} characters`);
  }
  const node = { hostname: "", os: "", architecture: "" };
  return compileTemplate(source, dialect)(templateValues(task, node));
}

/**
 * Functions that are available only in secret and config templates. `secret` and `config` take the
 * name of a target file.
 */
export interface FileFunctions {
  readonly secret: (target: string) => string;
  readonly config: (target: string) => string;
  readonly env: (name: string) => string;
}

/**
 * Expands a templated secret or config. `subject` names it in errors. All files of a task share
 * `budget`.
 */
export function expandFile(
  subject: string,
  content: string,
  task: TemplateTask,
  node: TemplateNode,
  functions: FileFunctions,
  budget: TemplateBudget = templateBudget(),
): string {
  if (!content.includes("{{")) return content;
  return compileTemplate(
    content,
    createDialect(subject, toTemplateFunctions(functions), budget),
  )(templateValues(task, node));
}

/**
 * Throws if the content is not a valid template. Only the syntax is checked, because references are
 * resolved for each task.
 */
export function checkFileTemplate(subject: string, content: string): void {
  const returnEmpty = () => "";
  const functions = toTemplateFunctions({
    secret: returnEmpty,
    config: returnEmpty,
    env: returnEmpty,
  });
  compileTemplate(content, createDialect(subject, functions, templateBudget()));
}

function toTemplateFunctions({
  secret,
  config,
  env,
}: FileFunctions): Readonly<Record<string, TemplateFunction>> {
  return {
    secret: (target) => secret(String(target)),
    config: (target) => config(String(target)),
    env: (name) => env(String(name)),
  };
}

/**
 * Expands a service's container spec for a sample task, so that it can be validated before any task
 * exists. Throws like `expandContainerSpec`.
 */
export function sampleContainerSpec({ name, labels, task }: ServiceSpec): ContainerSpec {
  const sample: TemplateTask = {
    id: "taskid",
    serviceId: "serviceid",
    serviceName: name,
    serviceLabels: labels,
    slot: 1,
    nodeId: "nodeid",
  };
  const node = { hostname: "nodehostname", os: "linux", architecture: "x86_64" };
  return expandContainerSpec(task.container, sample, node);
}

function expandMount(mount: Mount, expand: (part: string, text: string) => string): Mount {
  const { volume, source, target } = mount;
  const expandAll = (part: string, texts: Readonly<Record<string, string>>) =>
    Object.fromEntries(
      Object.entries(texts).map(([key, text]) => {
        const entry = `${quoted(key)}=${quoted(text)}`;
        return [key, expand(`${part}: expanding map entry ${entry}`, text)];
      }),
    );
  return {
    ...mount,
    source: source === null ? null : expand(`mount source ${quoted(source)}`, source),
    target: expand(`mount target ${quoted(target)}`, target),
    volume: volume && {
      ...volume,
      labels: expandAll("volume labels", volume.labels),
      driver: volume.driver && {
        ...volume.driver,
        options: expandAll("volume driver config", volume.driver.options),
      },
    },
  };
}

/**
 * Builds the values that templates can read. Labels are a map with arbitrary keys. Everything else
 * has fixed fields.
 */
function templateValues(task: TemplateTask, node: TemplateNode): object {
  return {
    Service: {
      ID: task.serviceId,
      Name: task.serviceName,
      Labels: cachedLabelMap(task.serviceLabels),
    },
    Node: {
      ID: task.nodeId ?? "",
      Hostname: node.hostname,
      Platform: { Architecture: node.architecture, OS: node.os },
    },
    Task: {
      ID: task.id,
      Name: taskName(task),
      Slot: formatSlot(task),
    },
  };
}

/** A task may have many templated files, and a service many tasks; the map of their labels is built once. */
const labelMaps = new WeakMap<object, ReadonlyMap<string, string>>();

function cachedLabelMap(labels: TemplateTask["serviceLabels"]): ReadonlyMap<string, string> {
  const map = labelMaps.get(labels) ?? new Map(Object.entries(labels));
  labelMaps.set(labels, map);
  return map;
}

function quoted(text: string): string {
  return JSON.stringify(abbreviate(text));
}

/**
 * `detail` is Docker's description of the invalid part of `subject`. It precedes the reason in
 * error messages.
 */
function createDialect(
  subject: string,
  functions: Readonly<Record<string, TemplateFunction>>,
  budget: TemplateBudget,
  detail = "",
): Dialect {
  return {
    name: "expansion",
    functions: { ...goFunctions, ...functions },
    getField,
    budget,
    createError: (reason) => failure("invalid", `expanding ${subject} failed: ${detail}${reason}`),
  };
}

function getField(value: unknown, name: string): unknown {
  if (value instanceof Map) {
    const found: unknown = value.get(name);
    if (found !== undefined) return found;
    throw new TemplateError(`map has no entry for key "${name}"`);
  }
  if (typeof value === "object" && value !== null && Object.hasOwn(value, name)) {
    return (value as Readonly<Record<string, unknown>>)[name];
  }
  const type = typeof value === "object" ? goTypeName(value) : typeof value;
  throw new TemplateError(`can't evaluate field ${name} in type ${type}`);
}

/** Returns the Go type name that appears in Docker's error messages. */
function goTypeName(value: object | null): string {
  const fields = Object.keys(value ?? {});
  if (fields.includes("Service")) return "*template.Context";
  if (fields.includes("OS")) return "template.Platform";
  const nonStringTypes = { Labels: "map[string]string", Platform: "template.Platform" } as const;
  const declarations = fields.map(
    (name) =>
      `${name} ${name in nonStringTypes ? nonStringTypes[name as keyof typeof nonStringTypes] : "string"}`,
  );
  return `struct { ${declarations.join("; ")} }`;
}
