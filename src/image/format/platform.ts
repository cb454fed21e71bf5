/** Platforms of images and nodes: names brought into one form, and which image suits which node best (containerd's platforms). */
import { failure } from "../../lib/errors.ts";

export interface Platform {
  readonly os: string;
  /** As Go names it: amd64. */
  readonly architecture: string;
  readonly variant: string;
}

/** Where an image that says nothing of its platform stands among those that fit: last. */
const unsaidRank = 1_000;

/** The names that may stand alone in a platform specifier, as Go defines them. */
const knownSystems: readonly string[] =
  "aix android darwin dragonfly freebsd hurd illumos ios js linux nacl netbsd openbsd plan9 solaris windows zos".split(
    " ",
  );
const knownArchitectures: readonly string[] =
  "386 amd64 amd64p32 arm armbe arm64 arm64be loong64 mips mipsle mips64 mips64le mips64p32 mips64p32le ppc ppc64 ppc64le riscv riscv64 s390 s390x sparc sparc64 wasm".split(
    " ",
  );

/** Parses `OS/ARCH[/VARIANT]`, an OS alone or an architecture alone; `own` supplies the rest. Throws ShoalError("invalid") in dockerd's words. */
export function parsePlatform(text: string, own: Platform): Platform {
  if (text === "") return own;
  const invalid = (why: string) => failure("invalid", `${why}: invalid argument`);
  if (text.includes("*")) throw invalid(`"${text}": wildcards not yet supported`);
  const [first = "", ...rest] = text.split("/");
  const name = /^([\w-]+)(?:\([\w.-]*\))?$/.exec(first)?.[1]?.toLowerCase();
  if (name === undefined) throw invalid(`"${first}" is an invalid OS component of "${text}"`);
  const bad = rest.find((part) => !/^[\w.-]+$/.test(part));
  if (bad !== undefined) throw invalid(`"${bad}" is an invalid component of "${text}"`);
  if (rest.length > 2) throw invalid(`"${text}": cannot parse platform specifier`);
  const os = name === "macos" ? "darwin" : name;
  const [architecture, variant = ""] = rest;
  if (architecture !== undefined) return normalized({ os, architecture, variant });
  if (knownSystems.includes(os)) return { ...own, os };
  const platform = normalized({ os: "linux", architecture: name, variant: "" });
  if (knownArchitectures.includes(platform.architecture)) return platform;
  throw invalid(`"${text}": unknown operating system or architecture`);
}

/** Parses a comma-separated list of platforms; those that `own` can run come first. */
export function parsePlatforms(text: string | null, own: Platform): readonly Platform[] {
  const rank = (platform: Platform) => platformRank(own, platform) ?? unsaidRank;
  const platforms = text ? text.split(",").map((one) => parsePlatform(one, own)) : [];
  return platforms.sort((a, b) => rank(a) - rank(b));
}

/** The platform as docker writes it. */
export function platformName({ os, architecture, variant }: Platform): string {
  return [os || "linux", architecture, ...(variant === "" ? [] : [variant])].join("/");
}

/** The platform in the words that Go and image indexes use. */
export function normalized({ os, architecture, variant }: Platform): Platform {
  const known = architectures[architecture.toLowerCase()] ?? [architecture.toLowerCase(), ""];
  const [name, implied] = known;
  const numbered = /^\d/.test(variant) ? `v${variant}` : variant.toLowerCase();
  const given = numbered === "" ? implied : numbered;
  const usual = usualVariants[name];
  return {
    os: os === "" ? "linux" : os.toLowerCase(),
    architecture: name,
    variant: name === "arm" ? given || "v7" : given === usual ? "" : given,
  };
}

/** 0 for the best that `wanted` can run, more for worse; null when it cannot run `offered`. */
export function platformRank(wanted: Platform, offered: Platform | null): number | null {
  if (offered === null) return unsaidRank;
  const have = normalized(offered);
  const want = normalized(wanted);
  if (have.os !== want.os) return null;
  const rank = runnable(want).indexOf(`${have.architecture}/${have.variant}`);
  return rank < 0 ? null : rank;
}

/** The item that suits `wanted` best, the first of equals; null when none does. */
export function bestFor<T extends { readonly platform: Platform | null }>(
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

const architectures: Readonly<Record<string, readonly [string, string]>> = {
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
/** Variants that are left out. */
const usualVariants: Readonly<Record<string, string>> = { amd64: "v1", arm64: "v8" };

/** `architecture/variant` that a processor runs, best first. */
function runnable({ architecture, variant }: Platform): readonly string[] {
  const level = Number(/^v(\d+)/.exec(variant)?.[1] ?? 0);
  switch (architecture) {
    case "amd64": {
      const levels = Array.from({ length: Math.max(level - 1, 0) }, (_, at) => level - at);
      return [...levels.map((each) => `amd64/v${each}`), "amd64/", "386/"];
    }
    case "arm64": {
      const own = variant === "" ? [] : [`arm64/${variant}`];
      return [...own, "arm64/", ...runnable({ os: "linux", architecture: "arm", variant: "v8" })];
    }
    case "arm":
      return Array.from({ length: Math.max(level - 4, 1) }, (_, at) => `arm/v${level - at}`);
    default:
      return [`${architecture}/${variant}`];
  }
}
