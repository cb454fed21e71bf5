/**
 * Parses the options of BuildKit's Dockerfile frontend as Docker's build commands send them. See
 * build/opt.go in buildx.
 */

import type { BuildRequest } from "../../backend/builds.ts";
import { failure } from "../../lib/errors.ts";
import { checkJsonLimits } from "../../lib/json-limits.ts";
import { hostnameArgument, inlineCacheArgument } from "../convert/build-request.ts";
import { readCreateRequest } from "../convert/create-container.ts";
import type { HostCapabilities } from "../convert/host-resources.ts";

/** Options that are purely informational or that are handled by the caller. */
const informationalOptions =
  /^(frontend\.caps|cmdline|vcs:.*|local-sessionid:.*|sharedkey:localdir:.*|input-metadata:.*)$/;
/** Options that are supported only with values that have no effect. */
const restrictedOptions: ReadonlyMap<string, RegExp> = new Map([
  ["attest:provenance", /^disabled=(1|t|true)$/i],
  ["attest:sbom", /^disabled=(1|t|true)$/i],
  ["contextkey", /^context$/],
  ["dockerfilekey", /^dockerfile$/],
  ["multi-platform", /^(0|f|false)$/i],
  ["build-arg:BUILDKIT_MULTI_PLATFORM", /^(0|f|false)$/i],
  // Builds do not run lint checks, so `error=true` cannot be honored.
  ["build-arg:BUILDKIT_DOCKERFILE_CHECK", /^(?!.*error=(1|t))/i],
]);
/**
 * Maps build options to the HostConfig fields of the build containers. String and numeric options
 * have separate maps.
 */
const hostStringFields: ReadonlyMap<string, string> = new Map([
  ["cgroup-parent", "CgroupParent"],
  ["cpusetcpus", "CpusetCpus"],
  ["cpusetmems", "CpusetMems"],
]);
const hostNumberFields: ReadonlyMap<string, string> = new Map([
  ["shm-size", "ShmSize"],
  ["memory", "Memory"],
  ["memswap", "MemorySwap"],
  ["cpushares", "CpuShares"],
  ["cpuperiod", "CpuPeriod"],
  ["cpuquota", "CpuQuota"],
]);

/**
 * Converts frontend options to a build request. `inputs` maps the input names used in the options
 * to images from the client's other builds.
 */
export function readSolveOptions(
  options: Readonly<Record<string, string>>,
  inputs: ReadonlyMap<string, string>,
  capabilities: HostCapabilities,
): Omit<BuildRequest, "context" | "client" | "take" | "signal"> {
  const args = new Map<string, string>();
  const labels: Record<string, string> = {};
  const contexts = new Map<string, string>();
  const hostConfig: Record<string, unknown> = { NetworkMode: "default" };
  let baseOptions = { remote: "", dockerfile: "", target: "", platform: null as string | null };
  let usesCache = true;
  let uncachedStages: readonly string[] = [];
  let alwaysPull = false;
  let embedsCache = false;
  const cacheImages: string[] = [];
  for (const [name, value] of Object.entries(options)) {
    const key = name.slice(name.indexOf(":") + 1);
    const stringField = hostStringFields.get(name);
    const numberField = hostNumberFields.get(name);
    if (name === `build-arg:${inlineCacheArgument}`) embedsCache = value === "1";
    if (restrictedOptions.get(name)?.test(value) === false) throw unsupported(name, value);
    if (name.startsWith("build-arg:")) args.set(key, value);
    else if (informationalOptions.test(name) || restrictedOptions.has(name)) continue;
    else if (name === "source") args.set("BUILDKIT_SYNTAX", value);
    else if (name === "hostname") args.set(hostnameArgument, value);
    else if (name.startsWith("label:")) labels[key] = value;
    else if (name.startsWith("context:")) contexts.set(key, resolveNamedContext(value, inputs));
    else if (name === "context") baseOptions = { ...baseOptions, remote: value };
    else if (name === "filename") baseOptions = { ...baseOptions, dockerfile: value };
    else if (name === "target") baseOptions = { ...baseOptions, target: value };
    else if (name === "platform")
      baseOptions = { ...baseOptions, platform: requireSinglePlatform(value) };
    else if (name === "no-cache") {
      usesCache = value !== "";
      uncachedStages = value.toLowerCase().split(",");
    } else if (name === "cache-from") cacheImages.push(...splitList(value));
    else if (name === "cache-imports") cacheImages.push(...registryCacheImages(value));
    else if (name === "image-resolve-mode") alwaysPull = value === "pull";
    else if (name === "force-network-mode") hostConfig["NetworkMode"] = value;
    else if (name === "add-hosts") hostConfig["ExtraHosts"] = splitList(value);
    else if (name === "ulimit") hostConfig["Ulimits"] = splitList(value).map(parseUlimit);
    else if (stringField !== undefined) hostConfig[stringField] = value;
    else if (numberField !== undefined) hostConfig[numberField] = Number(value);
    else throw unsupported(name, value);
  }
  const config = {
    Image: "scratch",
    Hostname: args.get(hostnameArgument) ?? "",
    HostConfig: hostConfig,
  };
  return {
    ...baseOptions,
    sendsDockerfile: baseOptions.remote === "" || options["dockerfilekey"] !== undefined,
    contexts,
    tags: [],
    args,
    labels,
    usesCache,
    uncachedStages,
    cacheImages: [...new Set(cacheImages)],
    unsupportedCaches: parseCacheImports(options["cache-imports"] ?? "[]")
      .map(({ Type = "" }) => Type)
      .filter((type) => type !== "registry" && type !== "local"),
    embedsCache,
    alwaysPull,
    credentials: new Map(),
    // "scratch" is a placeholder; each build step supplies its own image.
    container: readCreateRequest(config, capabilities).request,
  };
}

function unsupported(name: string, value: string): Error {
  return failure("not-implemented", `the build option ${name}=${value} is not supported`);
}

function resolveNamedContext(value: string, inputs: ReadonlyMap<string, string>): string {
  if (value.startsWith("oci-layout:")) {
    throw failure("not-implemented", "a build context of type oci-layout is not supported");
  }
  if (!value.startsWith("input:")) return value;
  const image = inputs.get(value.slice("input:".length));
  if (image !== undefined) return `image:${image}`;
  throw failure(
    "invalid",
    `the build needs ${value}, but none of this client's builds produced it`,
  );
}

function requireSinglePlatform(value: string): string {
  if (!value.includes(",")) return value;
  throw failure(
    "not-implemented",
    `building for several platforms at once (${value}) is not supported; specify a single platform`,
  );
}

/**
 * Returns the image references in a list such as
 * `[{"Type":"registry","Attrs":{"ref":"app:cache"}}]`.
 */
function registryCacheImages(value: string): readonly string[] {
  return parseCacheImports(value).flatMap(({ Type, Attrs }) =>
    Type === "registry" && Attrs?.["ref"] !== undefined ? [Attrs["ref"]] : [],
  );
}

/**
 * Returns the client directories specified with `--cache-from type=local`, each with the digest
 * that its index points to.
 */
export function localCaches(
  options: Readonly<Record<string, string>>,
): readonly { readonly path: string; readonly digest: string }[] {
  return parseCacheImports(options["cache-imports"] ?? "[]").flatMap(({ Type, Attrs }) => {
    const { src: path, digest } = Attrs ?? {};
    return Type === "local" && path && digest ? [{ path, digest }] : [];
  });
}

interface CacheImport {
  readonly Type?: string;
  readonly Attrs?: Readonly<Partial<Record<string, string>>>;
}

function parseCacheImports(value: string): readonly CacheImport[] {
  checkJsonLimits(value, "the option cache-imports");
  let parsed: unknown;
  try {
    parsed = JSON.parse(value);
  } catch (error) {
    throw failure("invalid", `cache-imports=${value} is not valid JSON`, error);
  }
  if (!Array.isArray(parsed)) throw failure("invalid", `cache-imports=${value} is not a list`);
  return parsed.map((entry: CacheImport | null) => entry ?? {});
}

function splitList(value: string): readonly string[] {
  return value.split(",").filter((entry) => entry !== "");
}

/** Parses a ulimit such as `nofile=1024:2048`. */
function parseUlimit(text: string): object {
  const [, Name = "", soft = "", hard = soft] = /^([^=]*)=(-?\d+)(?::(-?\d+))?$/.exec(text) ?? [];
  if (Name === "") throw failure("invalid", `invalid ulimit: ${text}`);
  return { Name, Soft: Number(soft), Hard: Number(hard) };
}
