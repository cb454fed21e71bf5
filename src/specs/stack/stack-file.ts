/** Loads stack files (Compose file version 3) as `docker stack deploy` does: validates, normalizes and merges them. */
import { failure } from "../../lib/errors.ts";
import { orderServices } from "./dependencies.ts";
import { mergeService } from "./merge.ts";
import { expandVolume } from "./mounts.ts";
import { expandPort } from "./ports.ts";
import { unsupportedKeys } from "./schema.ts";
import { type StackFile, sections } from "./stack.ts";
import { type Environment, lookUp } from "./substitute.ts";
import { type ValidationContext, validateDocument, versionOf } from "./validate.ts";
import { type Dict, isDict, YamlNode } from "./yaml-node.ts";

/** Most ports in a stack after ranges are expanded: every TCP and UDP port. */
const portsMax = 2 * 65_536;

const forbiddenKeys: ReadonlyMap<string, string> = new Map([
  ["extends", "Support for `extends` is not implemented yet."],
  ["volume_driver", "Define a volume with its driver under the top-level `volumes`."],
  ["volumes_from", "Define a volume under the top-level `volumes`, and name it in each service."],
  ...["cpu_quota", "cpu_shares", "cpuset", "mem_limit", "memswap_limit"].map(
    (key): [string, string] => [key, "Set resource limits using deploy.resources"],
  ),
]);

export interface ReadStack {
  readonly file: StackFile;
  /** The keys that are valid but have no effect in a swarm. */
  readonly ignored: readonly string[];
  readonly warnings: readonly string[];
}

interface Context extends ValidationContext {
  readEnvFile(path: string): readonly string[];
  ports: number;
}

/** Loads parsed YAML documents; later ones override earlier ones. Throws `invalid`. */
export function readStack(
  documents: readonly unknown[],
  environment: Environment,
  readEnvFile: (path: string) => readonly string[],
): ReadStack {
  const [ignored, warnings] = [new Set<string>(), new Set<string>()];
  const context: Context = {
    environment,
    readEnvFile,
    ports: 0,
    ignore: (key) => void ignored.add(key),
    warn: (message) => void warnings.add(message),
  };
  const merged = new Map(sections.map((section) => [section, new Map<string, unknown>()]));
  let firstVersion: string | undefined;
  for (const document of documents) {
    if (!isDict(document)) throw failure("invalid", "top-level object must be a mapping");
    const version = versionOf(document);
    firstVersion ??= version;
    if (version !== firstVersion) {
      const versions = `${firstVersion} and ${version}`;
      throw failure("invalid", `version mismatched between two composefiles : ${versions}`);
    }
    refuseForbiddenKeys(document["services"]);
    const valid = validateDocument(document, context);
    for (const [section, definitions] of merged) {
      for (const [name, definition] of new YamlNode(valid[section], section).entries()) {
        if (section === "services") {
          const [base, service] = [definitions.get(name), normalizeService(definition, context)];
          definitions.set(name, isDict(base) ? mergeService(base, service) : service);
        } else {
          checkDefinition(section.slice(0, -1), name, definition);
          definitions.set(name, definition.value);
        }
      }
    }
  }
  const file = Object.fromEntries(
    [...merged].map(([section, definitions]) => [section, Object.fromEntries(definitions)]),
  ) as StackFile;
  const services = orderServices(file.services, context.warn);
  return { file: { ...file, services }, ignored: [...ignored].sort(), warnings: [...warnings] };
}

function refuseForbiddenKeys(services: unknown): void {
  const all = isDict(services) ? Object.values(services).filter(isDict) : [];
  const lines = [...forbiddenKeys]
    .filter(([key]) => all.some((service) => Object.hasOwn(service, key)))
    .map(([key, advice]) => `${key}: ${advice}`);
  if (lines.length === 0) return;
  const list = lines.sort().join("\n\n");
  throw failure("invalid", `Compose file contains unsupported options:\n\n${list}\n`);
}

/** Refuses conflicting keys of a network, volume, secret or config. */
function checkDefinition(noun: string, name: string, definition: YamlNode): void {
  const has = (key: string) => Object.keys(definition.at(key).value ?? "").length > 0;
  const conflict = (first: string, second: string, kept: string) =>
    failure(
      "invalid",
      `${noun} ${name}: ${noun}.${first} and ${noun}.${second} conflict; only use ${noun}.${kept}`,
    );
  const external = definition.at("external");
  if (!external.value) {
    if (has("driver") && has("file")) throw conflict("driver", "file", "driver");
    return;
  }
  const extra = ["driver", "driver_opts", "labels"].find(has);
  if (noun === "volume" && extra !== undefined) {
    const problem = `conflicting parameters "external" and "${extra}" specified for volume "${name}"`;
    throw failure("invalid", problem);
  }
  if (external.at("name").text() !== "" && has("name"))
    throw conflict("external.name", "name", "name");
}

/** Rewrites the values that have several syntaxes in the long one, so that files can be merged. */
function normalizeService(service: YamlNode, context: Context): Dict {
  for (const [key] of service.entries())
    if (Object.hasOwn(unsupportedKeys, key)) context.ignore(key);
  const byName = (part: YamlNode) =>
    Array.isArray(part.value)
      ? Object.fromEntries(part.texts().map((name) => [name, null]))
      : part.value;
  const references = (part: YamlNode) =>
    part.list().map(({ value }) => (isDict(value) ? value : { source: value }));
  const normalizers: Record<string, (part: YamlNode) => unknown> = {
    command: (part) => part.words(),
    configs: references,
    depends_on: byName,
    deploy: (part) => ({ ...(part.value as Dict), labels: part.at("labels").map() }),
    dns: (part) => part.texts(),
    dns_search: (part) => part.texts(),
    entrypoint: (part) => part.words(),
    extra_hosts: (part) => hostLines(part, context),
    labels: (part) => part.map(),
    networks: byName,
    ports: (part) => part.list().flatMap((port) => longPorts(port, context)),
    secrets: references,
    sysctls: (part) => part.map(),
    volumes: (part) =>
      part.list().map((one) => (isDict(one.value) ? one.value : expandVolume(one))),
  };
  const entries = service
    .entries()
    .map(([key, part]) => [key, normalizers[key]?.(part) ?? part.value]);
  const normalized: Dict = Object.fromEntries(entries);
  for (const [, network] of new YamlNode(normalized["networks"], "").entries()) {
    for (const key of ["ipv4_address", "ipv6_address"])
      if (network.at(key).isSet) context.ignore(key);
  }
  return { ...normalized, environment: resolveEnvironment(service, context) };
}

function longPorts(port: YamlNode, context: Context): Dict[] {
  const ports = isDict(port.value) ? [port.value] : expandPort(port, context.warn);
  context.ports += ports.length;
  if (context.ports > portsMax)
    throw port.invalid(`: a stack can publish at most ${portsMax} ports`);
  return ports;
}

/** Returns `extra_hosts` as lines of /etc/hosts. */
function hostLines(hosts: YamlNode, context: Context): string[] {
  const entries = Array.isArray(hosts.value)
    ? hosts.texts().map((text) => text.replace("=", ":"))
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

/** Returns the variables of `env_file`, overridden by `environment`. An empty one takes the caller's value. */
function resolveEnvironment(service: YamlNode, context: Context): Dict {
  const given = service.at("environment");
  const split = (entry: string): [string, string | null] => {
    const [name = "", value = null] = entry.split(/=(.*)/s);
    return [name, value];
  };
  const fromFiles = service
    .at("env_file")
    .texts()
    .flatMap((path) => context.readEnvFile(path))
    .map(split)
    // A name without a value in an env file is dropped unless the caller has the variable.
    .filter(([name, value]) => value !== null || lookUp(context.environment, name) !== undefined);
  const own = Array.isArray(given.value)
    ? given.texts().map(split)
    : given.entries().map(([name, value]) => [name, value.isSet ? value.text() : null] as const);
  return Object.fromEntries(
    [...fromFiles, ...own].map(([name, value]) => [
      name,
      value || (lookUp(context.environment, name) ?? value),
    ]),
  );
}
