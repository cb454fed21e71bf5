/** Options of BuildKit's Dockerfile frontend, as docker's build commands send them (buildx build/opt.go). */

import type { BuildRequest } from "../../backend/builds.ts";
import { failure } from "../../lib/errors.ts";
import { checkJsonLimits } from "../../lib/json-limits.ts";
import { hostnameArgument, inlineCacheArgument } from "../convert/build-request.ts";
import { readCreateRequest } from "../convert/create-container.ts";
import type { Machine } from "../convert/host-resources.ts";

/** Options that only describe the client or its source, or that the caller carries out. */
const informational = /^(frontend\.caps|cmdline|vcs:.*|local-sessionid:.*|input-metadata:.*)$/;
/** Options that are supported only with the values that change nothing. */
const restricted: ReadonlyMap<string, RegExp> = new Map([
  ["contextkey", /^context$/],
  ["dockerfilekey", /^dockerfile$/],
  ["multi-platform", /^(0|f|false)$/i],
  ["build-arg:BUILDKIT_MULTI_PLATFORM", /^(0|f|false)$/i],
  // Builds run no checks, so a check cannot fail one.
  ["build-arg:BUILDKIT_DOCKERFILE_CHECK", /^(?!.*error=(1|t))/i],
]);
/** Numbers and texts for the containers of the build, by their names in HostConfig. */
const hostTexts: ReadonlyMap<string, string> = new Map([
  ["cgroup-parent", "CgroupParent"],
  ["cpusetcpus", "CpusetCpus"],
  ["cpusetmems", "CpusetMems"],
]);
const hostNumbers: ReadonlyMap<string, string> = new Map([
  ["shm-size", "ShmSize"],
  ["memory", "Memory"],
  ["memswap", "MemorySwap"],
  ["cpushares", "CpuShares"],
  ["cpuperiod", "CpuPeriod"],
  ["cpuquota", "CpuQuota"],
]);

/** `inputs`: images that other builds of the client made, by the names that the options have for them. */
export function readSolveOptions(
  options: Readonly<Record<string, string>>,
  inputs: ReadonlyMap<string, string>,
  machine: Machine,
): Omit<BuildRequest, "context" | "client" | "take" | "signal"> {
  const args = new Map<string, string>();
  const labels: Record<string, string> = {};
  const contexts = new Map<string, string>();
  const host: Record<string, unknown> = { NetworkMode: "default" };
  let plain = { remote: "", dockerfile: "", target: "", platform: null as string | null };
  let usesCache = true;
  let uncachedStages: readonly string[] = [];
  let pulls = false;
  let tellsSteps = false;
  const cacheImages: string[] = [];
  for (const [name, value] of Object.entries(options)) {
    const rest = name.slice(name.indexOf(":") + 1);
    const text = hostTexts.get(name);
    const number = hostNumbers.get(name);
    if (name === `build-arg:${inlineCacheArgument}`) tellsSteps = value === "1";
    if (restricted.get(name)?.test(value) === false) throw unsupported(name, value);
    if (name.startsWith("build-arg:")) args.set(rest, value);
    else if (informational.test(name) || restricted.has(name)) continue;
    else if (name === "source") args.set("BUILDKIT_SYNTAX", value);
    else if (name === "hostname") args.set(hostnameArgument, value);
    else if (name.startsWith("label:")) labels[rest] = value;
    else if (name.startsWith("context:")) contexts.set(rest, contextOf(value, inputs));
    else if (name === "context") plain = { ...plain, remote: value };
    else if (name === "filename") plain = { ...plain, dockerfile: value };
    else if (name === "target") plain = { ...plain, target: value };
    else if (name === "platform") plain = { ...plain, platform: platformOf(value) };
    else if (name === "no-cache") {
      usesCache = value !== "";
      uncachedStages = value.toLowerCase().split(",");
    } else if (name === "cache-from") cacheImages.push(...listOf(value));
    else if (name === "cache-imports") cacheImages.push(...cacheImports(value));
    else if (name === "image-resolve-mode") pulls = value === "pull";
    else if (name === "force-network-mode") host["NetworkMode"] = value;
    else if (name === "add-hosts") host["ExtraHosts"] = listOf(value);
    else if (name === "ulimit") host["Ulimits"] = listOf(value).map(ulimitOf);
    else if (text !== undefined) host[text] = value;
    else if (number !== undefined) host[number] = Number(value);
    else throw unsupported(name, value);
  }
  const config = { Image: "scratch", Hostname: args.get(hostnameArgument) ?? "", HostConfig: host };
  return {
    ...plain,
    sendsDockerfile: plain.remote === "" || options["dockerfilekey"] !== undefined,
    contexts,
    tags: [],
    args,
    labels,
    usesCache,
    uncachedStages,
    cacheImages: [...new Set(cacheImages)],
    unsupportedCaches: cachesOf(options["cache-imports"] ?? "[]")
      .map(({ Type = "" }) => Type)
      .filter((type) => type !== "registry" && type !== "local"),
    tellsSteps,
    pulls,
    credentials: new Map(),
    // The image is that of each step.
    container: readCreateRequest(config, machine).request,
  };
}

function unsupported(name: string, value: string): Error {
  return failure("not-implemented", `the build option ${name}=${value} is not supported`);
}

function contextOf(value: string, inputs: ReadonlyMap<string, string>): string {
  if (value.startsWith("oci-layout:")) {
    throw failure("not-implemented", "a build context of type oci-layout is not supported");
  }
  if (!value.startsWith("input:")) return value;
  const image = inputs.get(value.slice("input:".length));
  if (image !== undefined) return `image:${image}`;
  throw failure("invalid", `the build needs ${value}, which no build of this client has made`);
}

function platformOf(value: string): string {
  if (!value.includes(",")) return value;
  throw failure(
    "not-implemented",
    `building for several platforms at once (${value}) is not supported; build for one`,
  );
}

/** The images of `[{"Type":"registry","Attrs":{"ref":"app:cache"}}]`. */
function cacheImports(value: string): readonly string[] {
  return cachesOf(value).flatMap(({ Type, Attrs }) =>
    Type === "registry" && Attrs?.["ref"] !== undefined ? [Attrs["ref"]] : [],
  );
}

/** Directories of the client that `--cache-from type=local` names, each with what its index leads to. */
export function localCaches(
  options: Readonly<Record<string, string>>,
): readonly { readonly path: string; readonly digest: string }[] {
  return cachesOf(options["cache-imports"] ?? "[]").flatMap(({ Type, Attrs }) => {
    const { src: path, digest } = Attrs ?? {};
    return Type === "local" && path && digest ? [{ path, digest }] : [];
  });
}

interface CacheImport {
  readonly Type?: string;
  readonly Attrs?: Readonly<Partial<Record<string, string>>>;
}

function cachesOf(value: string): readonly CacheImport[] {
  checkJsonLimits(value, "the option cache-imports");
  let given: unknown;
  try {
    given = JSON.parse(value);
  } catch (error) {
    throw failure("invalid", `cache-imports=${value} is no JSON`, error);
  }
  if (!Array.isArray(given)) throw failure("invalid", `cache-imports=${value} is no list`);
  return given.map((one: CacheImport | null) => one ?? {});
}

function listOf(value: string): readonly string[] {
  return value.split(",").filter((one) => one !== "");
}

/** `nofile=1024:2048`. */
function ulimitOf(text: string): object {
  const [, Name = "", soft = "", hard = soft] = /^([^=]*)=(-?\d+)(?::(-?\d+))?$/.exec(text) ?? [];
  if (Name === "") throw failure("invalid", `invalid ulimit: ${text}`);
  return { Name, Soft: Number(soft), Hard: Number(hard) };
}
