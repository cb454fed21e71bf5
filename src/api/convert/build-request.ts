/**
 * Parses the query of `POST /build`, in which the Docker CLI sends the options of `docker build`.
 * See api/server/router/build in moby.
 */

import type { BuildRequest } from "../../backend/builds.ts";
import { failure } from "../../lib/errors.ts";
import { checkJsonLimits } from "../../lib/json-limits.ts";
import type { RegistryCredentials } from "../../model/registry.ts";
import { readCredentials } from "../../model/registry-auth.ts";
import type { Query } from "../request.ts";
import { readCreateRequest } from "./create-container.ts";
import type { HostCapabilities } from "./host-resources.ts";

/** Maps numeric query parameters to the HostConfig fields of the build containers. */
const hostNumberFields = {
  memory: "Memory",
  memswap: "MemorySwap",
  cpushares: "CpuShares",
  cpuperiod: "CpuPeriod",
  cpuquota: "CpuQuota",
  shmsize: "ShmSize",
} as const;
/** The build argument with which clients request inline cache metadata in the image. */
export const inlineCacheArgument = "BUILDKIT_INLINE_CACHE";
/** The build argument that sets the hostname of the build containers. */
export const hostnameArgument = "BUILDKIT_SANDBOX_HOSTNAME";
const hostStringFields = {
  cpusetcpus: "CpusetCpus",
  cpusetmems: "CpusetMems",
  cgroupparent: "CgroupParent",
  isolation: "Isolation",
} as const;

/**
 * Parses everything in a build request except its body. Throws a ShoalError that names any invalid
 * or unsupported option.
 */
export function readBuildQuery(
  query: Query,
  registryConfig: string,
  capabilities: HostCapabilities,
): Omit<BuildRequest, "context" | "signal"> {
  if (query.flag("squash")) {
    throw failure("invalid", "squash is only supported with experimental mode");
  }
  const version = query.get("version") || "1";
  if (version !== "1" && version !== "2") throw failure("invalid", `invalid version "${version}"`);
  const outputs = readJson(query, "outputs");
  if (version === "1" && Array.isArray(outputs) && outputs.length > 0) {
    throw failure(
      "invalid",
      "outputs requires BuildKit (version=2); the classic builder only creates images",
    );
  }
  const args = Object.entries(readJsonMap(query, "buildargs"));
  const labels = Object.entries(readJsonMap(query, "labels"));
  return {
    client: null,
    take: null,
    remote: query.get("remote"),
    dockerfile: query.get("dockerfile"),
    sendsDockerfile: false,
    contexts: new Map(),
    tags: query.all("t").filter((tag) => tag !== ""),
    // An argument without a value is left unset.
    args: new Map(args.flatMap(([name, value]) => (value === null ? [] : [[name, String(value)]]))),
    labels: Object.fromEntries(labels.map(([name, value]) => [name, String(value)])),
    target: query.get("target"),
    usesCache: !query.flag("nocache"),
    uncachedStages: [],
    cacheImages: readCacheSources(query),
    embedsCache: args.some(([name, value]) => name === inlineCacheArgument && value === "1"),
    alwaysPull: query.flag("pull"),
    platform: query.get("platform") || null,
    credentials: readRegistryConfig(registryConfig),
    ...(version === "1" && readKeptContainers(query)),
    container: readContainerSettings(query, capabilities),
  };
}

function readKeptContainers(query: Query): Pick<BuildRequest, "keptContainers"> {
  if (query.flag("forcerm")) return {};
  return { keptContainers: query.get("rm") === "" || query.flag("rm") ? "failed" : "all" };
}

/** Returns the images specified with `--cache-from`. */
export function readCacheSources(query: Query): readonly string[] {
  const names = readJson(query, "cachefrom") ?? [];
  if (Array.isArray(names) && names.every((name) => typeof name === "string")) return names;
  throw failure("invalid", `build: cachefrom=${query.get("cachefrom")} is not a list of images`);
}

function readContainerSettings(
  query: Query,
  capabilities: HostCapabilities,
): BuildRequest["container"] {
  const hostConfig: Record<string, unknown> = {
    NetworkMode: query.get("networkmode") || "default",
    ExtraHosts: query
      .all("extrahosts")
      .flatMap((hosts) => hosts.split(","))
      .filter(Boolean),
    SecurityOpt: readJson(query, "securityopt") ?? [],
    Ulimits: readJson(query, "ulimits") ?? [],
  };
  for (const [name, field] of Object.entries(hostNumberFields)) {
    const text = query.get(name);
    if (text === "") continue;
    if (!/^-?\d{1,15}$/.test(text))
      throw failure("invalid", `build: ${name}="${text}" is not a number`);
    hostConfig[field] = Number(text);
  }
  for (const [name, field] of Object.entries(hostStringFields)) hostConfig[field] = query.get(name);
  // The image "scratch" below is a placeholder; each build step supplies its own image.
  const hostname = readJsonMap(query, "buildargs")[hostnameArgument] ?? "";
  return readCreateRequest(
    { Image: "scratch", Hostname: hostname, HostConfig: hostConfig },
    capabilities,
  ).request;
}

function readJson(query: Query, name: string): unknown {
  const text = query.get(name);
  if (text === "") return null;
  checkJsonLimits(text, `the parameter ${name}`);
  try {
    return JSON.parse(text);
  } catch (error) {
    throw failure("invalid", `error reading build ${name}: ${text} is not valid JSON`, error);
  }
}

function readJsonMap(query: Query, name: string): Readonly<Record<string, unknown>> {
  const value = readJson(query, name) ?? {};
  if (typeof value === "object" && !Array.isArray(value)) return value as Record<string, unknown>;
  throw failure("invalid", `error reading build ${name}: expected a JSON object`);
}

/**
 * Parses the X-Registry-Config header into credentials keyed by registry address. As in Docker, a
 * malformed header is treated as empty.
 */
function readRegistryConfig(text: string): ReadonlyMap<string, RegistryCredentials> {
  try {
    const configs = JSON.parse(Buffer.from(text, "base64").toString("utf8")) as object;
    return new Map(
      Object.entries(configs).flatMap(([address, config]) => {
        const credentials = readCredentials(config);
        return credentials === null ? [] : [[address, credentials] as const];
      }),
    );
  } catch {
    return new Map();
  }
}
