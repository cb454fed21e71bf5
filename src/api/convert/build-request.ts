/** The query of `POST /build`: what docker's command makes of the options of `docker build` (moby api/server/router/build). */

import type { BuildRequest } from "../../backend/builds.ts";
import { failure } from "../../lib/errors.ts";
import { checkJsonLimits } from "../../lib/json-limits.ts";
import type { RegistryCredentials } from "../../model/registry.ts";
import { readCredentials } from "../../model/registry-auth.ts";
import type { Query } from "../request.ts";
import { readCreateRequest } from "./create-container.ts";
import type { Machine } from "./host-resources.ts";

/** Numbers that go into the settings of the build's containers, by their names there. */
const numbers = {
  memory: "Memory",
  memswap: "MemorySwap",
  cpushares: "CpuShares",
  cpuperiod: "CpuPeriod",
  cpuquota: "CpuQuota",
  shmsize: "ShmSize",
} as const;
/** The argument by which clients ask for an image that tells of its steps. */
export const inlineCacheArgument = "BUILDKIT_INLINE_CACHE";
/** The argument that sets the host name of the containers of a build. */
export const hostnameArgument = "BUILDKIT_SANDBOX_HOSTNAME";
const texts = {
  cpusetcpus: "CpusetCpus",
  cpusetmems: "CpusetMems",
  cgroupparent: "CgroupParent",
  isolation: "Isolation",
} as const;

/** Everything of a request but its body. Throws ShoalError naming an option that is wrong or does not exist. */
export function readBuildQuery(
  query: Query,
  registryConfig: string,
  machine: Machine,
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
    // One without a value is set nowhere.
    args: new Map(args.flatMap(([name, value]) => (value === null ? [] : [[name, String(value)]]))),
    labels: Object.fromEntries(labels.map(([name, value]) => [name, String(value)])),
    target: query.get("target"),
    usesCache: !query.flag("nocache"),
    uncachedStages: [],
    cacheImages: readCacheSources(query),
    tellsSteps: args.some(([name, value]) => name === inlineCacheArgument && value === "1"),
    pulls: query.flag("pull"),
    platform: query.get("platform") || null,
    credentials: readRegistryConfig(registryConfig),
    ...(version === "1" && keptContainersOf(query)),
    container: containerOf(query, machine),
  };
}

function keptContainersOf(query: Query): Pick<BuildRequest, "keptContainers"> {
  if (query.flag("forcerm")) return {};
  return { keptContainers: query.get("rm") === "" || query.flag("rm") ? "failed" : "all" };
}

/** The images that `--cache-from` names. */
export function readCacheSources(query: Query): readonly string[] {
  const names = readJson(query, "cachefrom") ?? [];
  if (Array.isArray(names) && names.every((name) => typeof name === "string")) return names;
  throw failure("invalid", `build: cachefrom=${query.get("cachefrom")} is no list of images`);
}

function containerOf(query: Query, machine: Machine): BuildRequest["container"] {
  const host: Record<string, unknown> = {
    NetworkMode: query.get("networkmode") || "default",
    ExtraHosts: query
      .all("extrahosts")
      .flatMap((hosts) => hosts.split(","))
      .filter(Boolean),
    SecurityOpt: readJson(query, "securityopt") ?? [],
    Ulimits: readJson(query, "ulimits") ?? [],
  };
  for (const [name, field] of Object.entries(numbers)) {
    const text = query.get(name);
    if (text === "") continue;
    if (!/^-?\d{1,15}$/.test(text))
      throw failure("invalid", `build: ${name}="${text}" is no number`);
    host[field] = Number(text);
  }
  for (const [name, field] of Object.entries(texts)) host[field] = query.get(name);
  // The image is that of each step.
  const hostname = readJsonMap(query, "buildargs")[hostnameArgument] ?? "";
  return readCreateRequest({ Image: "scratch", Hostname: hostname, HostConfig: host }, machine)
    .request;
}

function readJson(query: Query, name: string): unknown {
  const text = query.get(name);
  if (text === "") return null;
  checkJsonLimits(text, `the parameter ${name}`);
  try {
    return JSON.parse(text);
  } catch (error) {
    throw failure("invalid", `error reading build ${name}: ${text} is no JSON`, error);
  }
}

function readJsonMap(query: Query, name: string): Readonly<Record<string, unknown>> {
  const value = readJson(query, name) ?? {};
  if (typeof value === "object" && !Array.isArray(value)) return value as Record<string, unknown>;
  throw failure("invalid", `error reading build ${name}: it is no map`);
}

/** X-Registry-Config: credentials by the address of their registry. What cannot be read counts as none, as in docker. */
function readRegistryConfig(text: string): ReadonlyMap<string, RegistryCredentials> {
  try {
    const all = JSON.parse(Buffer.from(text, "base64").toString("utf8")) as object;
    return new Map(
      Object.entries(all).flatMap(([address, one]) => {
        const credentials = readCredentials(one);
        return credentials === null ? [] : [[address, credentials] as const];
      }),
    );
  } catch {
    return new Map();
  }
}
