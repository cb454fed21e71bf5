/** Templates in a service's spec, expanded for each task: what docker documents for env, hostname, mounts, secrets and configs (swarmkit template/). */

import { abbreviate } from "../lib/abbreviate.ts";
import { failure, ShoalError } from "../lib/errors.ts";
import { compileTemplate, type Dialect, type TemplateFunction } from "../lib/go-template.ts";
import { type TemplateBudget, TemplateError, templateBudget } from "../lib/go-template-limits.ts";
import { goFunctions } from "../lib/go-values.ts";
import type { ServiceSpec } from "./service.ts";
import { type ContainerSpec, type Mount, placeText, type Task, taskName } from "./task.ts";

/** Longest template of a host name, in characters. The leader expands it for every task. */
export const hostnameTemplateLengthMax = 1_024;
/** The share of the template limits that a host name may use. */
const hostnameBudgetShare = 1 / 250;

/** The part of a task that templates may name. */
export type ExpandedTask = Pick<
  Task,
  "id" | "serviceId" | "serviceName" | "serviceLabels" | "slot" | "nodeId" | "jobIteration"
>;
/** The node that a task runs on, as templates see it. */
export interface ExpandedNode {
  readonly hostname: string;
  readonly os: string;
  readonly architecture: string;
}

/** The container's spec with every template expanded. Throws ShoalError("invalid") in docker's words: "expanding hostname failed: …". */
export function expandContainerSpec(
  spec: ContainerSpec,
  task: ExpandedTask,
  node: ExpandedNode,
): ContainerSpec {
  const values = valuesOf(task, node);
  const budget = templateBudget();
  const expand = (what: string, text: string, detail = "") =>
    text.includes("{{") ? compileTemplate(text, dialectOf(what, {}, budget, detail))(values) : text;
  return {
    ...spec,
    env: spec.env.map((entry) => {
      const valueAt = entry.indexOf("=") + 1;
      const value = expand("env", entry.slice(valueAt), `expanding env ${quoted(entry)}: `);
      return entry.slice(0, valueAt) + value;
    }),
    hostname: spec.hostname === null ? null : expandedHostname(spec.hostname, task, node),
    mounts: spec.mounts.map((mount) =>
      expandMount(mount, (part, text) => expand("mounts", text, `expanding ${part}: `)),
    ),
  };
}

/** The container's host name alone, for its peers on other nodes. Empty: none of its own, or one that its node refuses. */
export function expandHostname(
  spec: Pick<ContainerSpec, "hostname">,
  task: ExpandedTask,
  node: ExpandedNode,
): string {
  try {
    return expandedHostname(spec.hostname ?? "", task, node);
  } catch (error) {
    if (error instanceof ShoalError) return "";
    throw error;
  }
}

function expandedHostname(text: string, task: ExpandedTask, node: ExpandedNode): string {
  if (!text.includes("{{")) return text;
  const dialect = dialectOf("hostname", {}, templateBudget(hostnameBudgetShare));
  if (text.length > hostnameTemplateLengthMax) {
    throw dialect.createError(`the template has more than ${hostnameTemplateLengthMax} characters`);
  }
  return compileTemplate(text, dialect)(valuesOf(task, node));
}

/** Functions that only templates in secrets and configs have; the first two take the name of a target file. */
export interface FileFunctions {
  readonly secret: (target: string) => string;
  readonly config: (target: string) => string;
  readonly env: (name: string) => string;
}

/** Expands a secret or config that is a template. `what` names it in errors, and a task's files share `budget`. */
export function expandFile(
  what: string,
  content: string,
  task: ExpandedTask,
  node: ExpandedNode,
  functions: FileFunctions,
  budget: TemplateBudget = templateBudget(),
): string {
  if (!content.includes("{{")) return content;
  return compileTemplate(content, dialectOf(what, named(functions), budget))(valuesOf(task, node));
}

/** Refuses content that is no template. What it names is known only in a task. */
export function checkFileTemplate(what: string, content: string): void {
  const nothing = () => "";
  const functions = named({ secret: nothing, config: nothing, env: nothing });
  compileTemplate(content, dialectOf(what, functions, templateBudget()));
}

function named({ secret, config, env }: FileFunctions): Readonly<Record<string, TemplateFunction>> {
  return {
    secret: (target) => secret(String(target)),
    config: (target) => config(String(target)),
    env: (name) => env(String(name)),
  };
}

/** A service's container as one of its tasks would have it, to be checked before there is any. Throws as expandContainerSpec. */
export function sampleContainerSpec({ name, labels, task }: ServiceSpec): ContainerSpec {
  const sample: ExpandedTask = {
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

/** Labels are a map, where any key may be asked for; everything else has its fixed fields. */
function valuesOf(task: ExpandedTask, node: ExpandedNode): object {
  return {
    Service: {
      ID: task.serviceId,
      Name: task.serviceName,
      Labels: labelMapOf(task.serviceLabels),
    },
    Node: {
      ID: task.nodeId ?? "",
      Hostname: node.hostname,
      Platform: { Architecture: node.architecture, OS: node.os },
    },
    Task: {
      ID: task.id,
      Name: taskName(task),
      Slot: placeText(task),
    },
  };
}

/** A task may have many templated files, and a service many tasks; the map of their labels is built once. */
const labelMaps = new WeakMap<object, ReadonlyMap<string, string>>();

function labelMapOf(labels: ExpandedTask["serviceLabels"]): ReadonlyMap<string, string> {
  const map = labelMaps.get(labels) ?? new Map(Object.entries(labels));
  labelMaps.set(labels, map);
  return map;
}

function quoted(text: string): string {
  return JSON.stringify(abbreviate(text));
}

/** `detail` is what docker says of the place in `what` that is wrong, before the reason. */
function dialectOf(
  what: string,
  functions: Readonly<Record<string, TemplateFunction>>,
  budget: TemplateBudget,
  detail = "",
): Dialect {
  return {
    name: "expansion",
    functions: { ...goFunctions, ...functions },
    getField: fieldOf,
    budget,
    createError: (why) => failure("invalid", `expanding ${what} failed: ${detail}${why}`),
  };
}

function fieldOf(value: unknown, name: string): unknown {
  if (value instanceof Map) {
    const found: unknown = value.get(name);
    if (found !== undefined) return found;
    throw new TemplateError(`map has no entry for key "${name}"`);
  }
  if (typeof value === "object" && value !== null && Object.hasOwn(value, name)) {
    return (value as Readonly<Record<string, unknown>>)[name];
  }
  const type = typeof value === "object" ? goTypeOf(value) : typeof value;
  throw new TemplateError(`can't evaluate field ${name} in type ${type}`);
}

/** Go's name of the type, which docker's messages have. */
function goTypeOf(value: object | null): string {
  const fields = Object.keys(value ?? {});
  if (fields.includes("Service")) return "*template.Context";
  if (fields.includes("OS")) return "template.Platform";
  const last = { Labels: "map[string]string", Platform: "template.Platform" } as const;
  const typed = fields.map(
    (name) => `${name} ${name in last ? last[name as keyof typeof last] : "string"}`,
  );
  return `struct { ${typed.join("; ")} }`;
}
