/** Build variables, which are supplied by `--build-arg`, declared by ARG and overridden by ENV. */
import type { InstantMs } from "../../lib/clock.ts";
import { failure } from "../../lib/errors.ts";
import { derivedLookup, type Escape, expandWord, type Lookup, type Variables } from "./expand.ts";
import type { Instruction } from "./instructions.ts";
import { withLineNumber } from "./parse-error.ts";
import type { Dockerfile } from "./stages.ts";

/** Proxy variables need no ARG, and are excluded from the image history and from cache keys. */
const proxyNames: ReadonlySet<string> = new Set(
  ["HTTP_PROXY", "HTTPS_PROXY", "FTP_PROXY", "NO_PROXY", "ALL_PROXY"].flatMap((name) => [
    name,
    name.toLowerCase(),
  ]),
);

/** The argument that sets the build time, in seconds since 1970, for reproducible builds. */
const epochName = "SOURCE_DATE_EPOCH";

/** Returns SOURCE_DATE_EPOCH in milliseconds, or null if it is not set. */
export function parseSourceDateEpoch(buildArgs: Variables): InstantMs | null {
  const text = buildArgs.get(epochName);
  if (text === undefined || text === "") return null;
  if (/^\d{1,11}$/.test(text)) return (Number(text) * 1_000) as InstantMs;
  throw failure("invalid", `invalid ${epochName}: ${text} is not a number of seconds`);
}

interface Platform {
  readonly os: string;
  readonly architecture: string;
  readonly variant: string;
}

/**
 * Returns the predefined arguments of a build that runs on `buildPlatform` and creates an image for
 * the platform `target`.
 */
export function platformArguments(
  buildPlatform: Platform,
  stage: string,
  target: Platform = buildPlatform,
): Variables {
  const platformEntries = (prefix: string, { os, architecture, variant }: Platform) => {
    const platformName = [os, architecture, variant].filter((part) => part !== "").join("/");
    const parts = { PLATFORM: platformName, OS: os, ARCH: architecture, VARIANT: variant };
    return Object.entries(parts).map(([name, value]) => [`${prefix}${name}`, value] as const);
  };
  return new Map([
    ...platformEntries("BUILD", buildPlatform),
    ...platformEntries("TARGET", target),
    ["TARGETSTAGE", stage || "default"],
  ]);
}

/**
 * Evaluates an ARG instruction and returns its values in order. `inherited` holds the ARGs declared
 * before the first FROM.
 */
export function evaluateArg(
  instruction: Extract<Instruction, { readonly kind: "arg" }>,
  buildArgs: Variables,
  inherited: Variables,
  inScope: Lookup,
  escapeToken: Escape,
): ReadonlyMap<string, string | null> {
  const values = new Map<string, string | null>();
  const visibleVariables = derivedLookup(
    inScope,
    (name) => inScope.get(name) ?? values.get(name) ?? undefined,
  );
  for (const { name, value } of instruction.args) {
    const defaultValue = () =>
      value === null
        ? (inherited.get(name) ?? null)
        : withLineNumber(instruction.line, () => expandWord(value, visibleVariables, escapeToken));
    values.set(name, buildArgs.get(name) ?? defaultValue());
  }
  return values;
}

/**
 * Returns the variables visible to FROM: the predefined ones and the ARGs before the first FROM.
 */
export function evaluateGlobalArgs(
  file: Dockerfile,
  buildArgs: Variables,
  predefined: Variables,
): Variables {
  const variables = new Map(predefined);
  for (const arg of file.args) {
    if (arg.kind !== "arg") continue;
    for (const [name, value] of evaluateArg(arg, buildArgs, variables, variables, file.escape)) {
      if (value !== null) variables.set(name, value);
    }
  }
  return variables;
}

/**
 * Returns the proxy variables among the build arguments. They apply to every command of the build.
 */
export function proxyVariables(buildArgs: Variables): Variables {
  return new Map([...buildArgs].filter(([name]) => proxyNames.has(name)));
}

/** Returns the `--build-arg` names that no ARG declares. */
export function unusedArguments(
  buildArgs: Variables,
  instructions: readonly Instruction[],
): readonly string[] {
  const names = new Set(
    instructions.flatMap((instruction) =>
      instruction.kind === "arg" ? instruction.args.map(({ name }) => name) : [],
    ),
  );
  const isUsed = (name: string) => names.has(name) || proxyNames.has(name) || name === epochName;
  return [...buildArgs.keys()].filter((name) => !isUsed(name)).sort();
}
