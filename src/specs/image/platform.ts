/**
 * Normalizes platform names and selects the image that best matches a node (containerd's platforms
 * package).
 */
import { failure } from "../../lib/errors.ts";

export interface Platform {
  readonly os: string;
  /** The Go name of the architecture, such as `amd64`. */
  readonly architecture: string;
  readonly variant: string;
}

/** The rank of an image that specifies no platform. It comes after all matching images. */
const unspecifiedRank = 1_000;

/** The names that may stand alone in a platform specifier, as Go defines them. */
const knownSystems: readonly string[] =
  "aix android darwin dragonfly freebsd hurd illumos ios js linux nacl netbsd openbsd plan9 solaris windows zos".split(
    " ",
  );
const knownArchitectures: readonly string[] =
  "386 amd64 amd64p32 arm armbe arm64 arm64be loong64 mips mipsle mips64 mips64le mips64p32 mips64p32le ppc ppc64 ppc64le riscv riscv64 s390 s390x sparc sparc64 wasm".split(
    " ",
  );

/**
 * Parses `OS/ARCH[/VARIANT]`, or just an OS or architecture. An empty string or a bare OS is
 * completed from `nodePlatform`. Throws ShoalError("invalid") with dockerd's wording.
 */
export function parsePlatform(text: string, nodePlatform: Platform): Platform {
  if (text === "") return nodePlatform;
  const invalid = (reason: string) => failure("invalid", `${reason}: invalid argument`);
  if (text.includes("*")) throw invalid(`"${text}": wildcards not yet supported`);
  const [first = "", ...rest] = text.split("/");
  const name = /^([\w-]+)(?:\([\w.-]*\))?$/.exec(first)?.[1]?.toLowerCase();
  if (name === undefined) throw invalid(`"${first}" is an invalid OS component of "${text}"`);
  const invalidComponent = rest.find((part) => !/^[\w.-]+$/.test(part));
  if (invalidComponent !== undefined)
    throw invalid(`"${invalidComponent}" is an invalid component of "${text}"`);
  if (rest.length > 2) throw invalid(`"${text}": cannot parse platform specifier`);
  const os = name === "macos" ? "darwin" : name;
  const [architecture, variant = ""] = rest;
  if (architecture !== undefined) return normalizePlatform({ os, architecture, variant });
  if (knownSystems.includes(os)) return { ...nodePlatform, os };
  const platform = normalizePlatform({ os: "linux", architecture: name, variant: "" });
  if (knownArchitectures.includes(platform.architecture)) return platform;
  throw invalid(`"${text}": unknown operating system or architecture`);
}

/**
 * Parses a comma-separated list of platforms. Those that `nodePlatform` can run are sorted first.
 */
export function parsePlatforms(text: string | null, nodePlatform: Platform): readonly Platform[] {
  const rank = (platform: Platform) => platformRank(nodePlatform, platform) ?? unspecifiedRank;
  const platforms = text
    ? text.split(",").map((specifier) => parsePlatform(specifier, nodePlatform))
    : [];
  return platforms.sort((a, b) => rank(a) - rank(b));
}

/** Formats a platform as Docker does, such as `linux/arm/v7`. */
export function platformName({ os, architecture, variant }: Platform): string {
  return [os || "linux", architecture, ...(variant === "" ? [] : [variant])].join("/");
}

/** Converts a platform to the names used by Go and by image indexes. */
export function normalizePlatform({ os, architecture, variant }: Platform): Platform {
  const alias = architectureAliases[architecture.toLowerCase()] ?? [architecture.toLowerCase(), ""];
  const [name, impliedVariant] = alias;
  const prefixedVariant = /^\d/.test(variant) ? `v${variant}` : variant.toLowerCase();
  const effectiveVariant = prefixedVariant === "" ? impliedVariant : prefixedVariant;
  const defaultVariant = defaultVariants[name];
  return {
    os: os === "" ? "linux" : os.toLowerCase(),
    architecture: name,
    variant:
      name === "arm"
        ? effectiveVariant || "v7"
        : effectiveVariant === defaultVariant
          ? ""
          : effectiveVariant,
  };
}

/**
 * Ranks how well `offered` suits `wanted`, where 0 is best. Returns null if `wanted` cannot run it.
 */
export function platformRank(wanted: Platform, offered: Platform | null): number | null {
  if (offered === null) return unspecifiedRank;
  const normalizedOffered = normalizePlatform(offered);
  const normalizedWanted = normalizePlatform(wanted);
  if (normalizedOffered.os !== normalizedWanted.os) return null;
  const rank = compatibleArchitectures(normalizedWanted).indexOf(
    `${normalizedOffered.architecture}/${normalizedOffered.variant}`,
  );
  return rank < 0 ? null : rank;
}

/**
 * Returns the item that best matches `wanted`, preferring the first in a tie. Returns null if none
 * matches.
 */
export function bestPlatformMatch<T extends { readonly platform: Platform | null }>(
  wanted: Platform,
  items: readonly T[],
): T | null {
  let best: { readonly item: T; readonly rank: number } | null = null;
  for (const item of items) {
    const rank = platformRank(wanted, item.platform);
    if (rank !== null && (best === null || rank < best.rank)) best = { item, rank };
  }
  return best?.item ?? null;
}

const architectureAliases: Readonly<Record<string, readonly [string, string]>> = {
  x86_64: ["amd64", ""],
  "x86-64": ["amd64", ""],
  x64: ["amd64", ""],
  aarch64: ["arm64", ""],
  armhf: ["arm", "v7"],
  armv7l: ["arm", "v7"],
  armel: ["arm", "v6"],
  armv6l: ["arm", "v6"],
  i386: ["386", ""],
  i486: ["386", ""],
  i586: ["386", ""],
  i686: ["386", ""],
};
/** The default variants, which are omitted from normalized platforms. */
const defaultVariants: Readonly<Record<string, string>> = { amd64: "v1", arm64: "v8" };

/** Returns the `architecture/variant` pairs that a CPU can run, best first. */
function compatibleArchitectures({ architecture, variant }: Platform): readonly string[] {
  const level = Number(/^v(\d+)/.exec(variant)?.[1] ?? 0);
  switch (architecture) {
    case "amd64": {
      const levels = Array.from({ length: Math.max(level - 1, 0) }, (_, index) => level - index);
      return [...levels.map((version) => `amd64/v${version}`), "amd64/", "386/"];
    }
    case "arm64": {
      const exact = variant === "" ? [] : [`arm64/${variant}`];
      return [
        ...exact,
        "arm64/",
        ...compatibleArchitectures({ os: "linux", architecture: "arm", variant: "v8" }),
      ];
    }
    case "arm":
      return Array.from({ length: Math.max(level - 4, 1) }, (_, index) => `arm/v${level - index}`);
    default:
      return [`${architecture}/${variant}`];
  }
}
