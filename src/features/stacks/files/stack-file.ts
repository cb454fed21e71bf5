/**
 * Loads, validates, normalizes and merges stack files (Compose file version 3), like `docker stack
 * deploy`.
 */
import { failure } from "../../../lib/errors.ts";
import { orderServices } from "./dependencies.ts";
import { mergeService } from "./merge.ts";
import { expandVolume } from "./mounts.ts";
import { expandPort } from "./ports.ts";
import { attempt, attemptEach, type Report, StopReading, throwProblem } from "./problems.ts";
import { readStep } from "./release-steps.ts";
import { placeholderDefinition, unsupportedKeys } from "./schema.ts";
import { type StackFile, sections } from "./stack.ts";
import { type Environment, getVariable } from "./substitute.ts";
import { parseVersion, type ValidationContext, validateDocument } from "./validate.ts";
import { type Dict, isDict, YamlNode } from "./yaml-node.ts";

/**
 * The maximum number of ports in a stack after ranges are expanded. It allows every TCP and UDP
 * port.
 */
const portsMax = 2 * 65_536;

export interface LoadedStack {
  readonly file: StackFile;
  /** The keys that are valid but have no effect in a swarm. */
  readonly ignored: readonly string[];
  readonly warnings: readonly string[];
  /** The values of the variables that the files use. */
  readonly interpolated: readonly string[];
}

export interface LoadContext extends ValidationContext {
  readEnvFile(path: string): readonly string[];
  readonly ports: { count: number };
}

/**
 * Loads parsed YAML documents; later ones override earlier ones. `inDocument` runs the work for
 * one document, with the function that reports its problems. Throws `invalid`.
 */
export function readStack(
  documents: readonly unknown[],
  environment: Environment,
  readEnvFile: (path: string) => readonly string[],
  inDocument: (index: number, work: (report: Report) => void) => void = (_index, work) =>
    work(throwProblem),
): LoadedStack {
  const [ignored, warnings] = [new Set<string>(), new Set<string>()];
  const shared = {
    environment,
    readEnvFile,
    ports: { count: 0 },
    interpolated: new Set<string>(),
    ignore: (key: string) => void ignored.add(key),
    warn: (message: string) => void warnings.add(message),
  };
  const merged = new Map(sections.map((section) => [section, new Map<string, unknown>()]));
  let firstVersion: string | undefined;
  const addDocument = (document: unknown, context: LoadContext): void => {
    if (!isDict(document)) throw failure("invalid", "top-level object must be a mapping");
    const version = parseVersion(document);
    firstVersion ??= version;
    if (version !== firstVersion) {
      const versions = `${firstVersion} and ${version}`;
      throw failure("invalid", `version mismatched between two composefiles : ${versions}`);
    }
    const validated = validateDocument(document, context);
    for (const [section, definitions] of merged) {
      for (const [name, definition] of new YamlNode(validated[section], section).entries()) {
        if (section === "services") {
          const [base, service] = [definitions.get(name), normalizeService(definition, context)];
          definitions.set(name, isDict(base) ? mergeService(base, service) : service);
        } else {
          const isValid = isValidDefinition(section, name, definition, context.report);
          definitions.set(name, isValid ? definition.value : placeholderDefinition);
        }
      }
    }
  };
  for (const [index, document] of documents.entries()) {
    inDocument(index, (report) => addDocument(document, { ...shared, report }));
  }
  const file = Object.fromEntries(
    [...merged].map(([section, definitions]) => [section, Object.fromEntries(definitions)]),
  ) as StackFile;
  const services = orderServices(file.services, shared.warn);
  return {
    file: { ...file, services },
    ignored: [...ignored].sort(),
    warnings: [...warnings],
    interpolated: [...shared.interpolated],
  };
}

/** Returns false for a network, volume, secret or config that it has reported as invalid. */
export function isValidDefinition(
  section: string,
  name: string,
  definition: YamlNode,
  report: Report,
): boolean {
  const check = () => {
    checkDefinition(section.slice(0, -1), name, definition);
    return true;
  };
  return attempt(report, definition.keyPath, check) ?? false;
}

/** Rejects conflicting keys in a network, volume, secret or config definition. */
function checkDefinition(kind: string, name: string, definition: YamlNode): void {
  const hasValue = (key: string) => Object.keys(definition.child(key).value ?? "").length > 0;
  const conflict = (first: string, second: string, preferred: string) =>
    failure(
      "invalid",
      `${kind} ${name}: ${kind}.${first} and ${kind}.${second} conflict; only use ${kind}.${preferred}`,
    );
  const external = definition.child("external");
  if (!external.value) {
    if (hasValue("driver") && hasValue("file")) throw conflict("driver", "file", "driver");
    return;
  }
  const conflictingKey = ["driver", "driver_opts", "labels"].find(hasValue);
  if (kind === "volume" && conflictingKey !== undefined) {
    const problem = `conflicting parameters "external" and "${conflictingKey}" specified for volume "${name}"`;
    throw failure("invalid", problem);
  }
  if (external.child("name").text() !== "" && hasValue("name"))
    throw conflict("external.name", "name", "name");
}

/** Converts values that have several syntaxes to the long syntax, so that files can be merged. */
export function normalizeService(service: YamlNode, context: LoadContext): Dict {
  for (const [key, { value }] of service.entries()) {
    const isApplied = key === "userns_mode" && value === "host";
    if (Object.hasOwn(unsupportedKeys, key) && !isApplied) context.ignore(key);
  }
  const { report } = context;
  const listToMapping = (node: YamlNode) =>
    Array.isArray(node.value)
      ? Object.fromEntries(node.stringList().map((name) => [name, null]))
      : node.value;
  const references = (node: YamlNode) =>
    node.list().map(({ value }) => (isDict(value) ? value : { source: value }));
  const normalizers: Record<string, (node: YamlNode) => unknown> = {
    command: (node) => node.commandArgs(),
    configs: references,
    depends_on: listToMapping,
    deploy: (node) => ({ ...(node.value as Dict), labels: node.child("labels").map() }),
    dns: (node) => node.stringList(),
    dns_search: (node) => node.stringList(),
    // In a project, null selects the image's entrypoint, and an empty list removes it.
    entrypoint: (node) => (node.isSet ? node.commandArgs() : null),
    extra_hosts: (node) => hostLines(node, context),
    labels: (node) => node.map(),
    networks: listToMapping,
    ports: (node) => attemptEach(report, node, (port) => toLongSyntaxPorts(port, context)).flat(),
    pre_start: (node) => attemptEach(report, node, (step) => readStep(step, context.environment)),
    secrets: references,
    sysctls: (node) => node.map(),
    volumes: (node) =>
      attemptEach(report, node, (item) => (isDict(item.value) ? item.value : expandVolume(item))),
  };
  const entries = service.entries().flatMap(([key, node]) => {
    const value = attempt(report, node.keyPath, () => normalizers[key]?.(node) ?? node.value);
    return value === undefined ? [] : [[key, value]];
  });
  const normalized: Dict = Object.fromEntries(entries);
  for (const [, network] of new YamlNode(normalized["networks"], "").entries()) {
    for (const key of ["ipv4_address", "ipv6_address"])
      if (network.child(key).isSet) context.ignore(key);
  }
  const environment = attempt(report, service.child("env_file").keyPath, () =>
    resolveEnvironment(service, context),
  );
  return { ...normalized, environment: environment ?? {} };
}

function toLongSyntaxPorts(port: YamlNode, context: LoadContext): Dict[] {
  const ports = isDict(port.value) ? [port.value] : expandPort(port, context.warn);
  context.ports.count += ports.length;
  if (context.ports.count <= portsMax) return ports;
  const error = port.invalid(`: a stack can publish at most ${portsMax} ports`);
  context.report({ error, key: port.keyPath });
  throw new StopReading();
}

/** Returns `extra_hosts` as lines of /etc/hosts. */
function hostLines(hosts: YamlNode, context: LoadContext): string[] {
  const entries = Array.isArray(hosts.value)
    ? hosts.stringList().map((text) => text.replace("=", ":"))
    : hosts
        .entries()
        .map(([host, address]) => (address.isSet ? `${host}:${address.text()}` : host))
        .sort();
  return entries.flatMap((entry) => {
    const [host, address = ""] = entry.split(/:(.*)/s);
    if (address !== "") return [`${address.replace(/^\[(.+)\]$/, "$1")} ${host}`];
    context.warn(`Ignoring ${JSON.stringify(entry)} in ${hosts.keyPath}: it has no address`);
    return [];
  });
}

/**
 * Returns the variables from `env_file`, overridden by `environment`. A variable without a value
 * takes the caller's value.
 */
function resolveEnvironment(service: YamlNode, context: LoadContext): Dict {
  const environmentNode = service.child("environment");
  const split = (entry: string): [string, string | null] => {
    const [name = "", value = null] = entry.split(/=(.*)/s);
    return [name, value];
  };
  const fromFiles = service
    .child("env_file")
    .stringList()
    .flatMap((path) => context.readEnvFile(path))
    .map(split)
    // A name without a value in an env file is dropped unless the caller has the variable.
    .filter(
      ([name, value]) => value !== null || getVariable(context.environment, name) !== undefined,
    );
  const inline = Array.isArray(environmentNode.value)
    ? environmentNode.stringList().map(split)
    : environmentNode
        .entries()
        .map(([name, value]) => [name, value.isSet ? value.text() : null] as const);
  return Object.fromEntries(
    [...fromFiles, ...inline].map(([name, value]) => [
      name,
      context.isCompose && value === ""
        ? ""
        : value || (getVariable(context.environment, name) ?? value),
    ]),
  );
}
