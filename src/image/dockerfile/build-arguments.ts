/** Variables of a build: what `--build-arg` gives, ARG declares, and ENV overrides. */
import type { InstantMs } from "../../lib/clock.ts";
import { failure } from "../../lib/errors.ts";
import { derivedLookup, type Escape, expandWord, type Lookup, type Variables } from "./expand.ts";
import type { Instruction } from "./instructions.ts";
import { onLine } from "./parse-error.ts";
import type { Dockerfile } from "./stages.ts";

/** Variables that need no ARG, and are no part of the image's history or cache. */
const proxyNames: ReadonlySet<string> = new Set(
  ["HTTP_PROXY", "HTTPS_PROXY", "FTP_PROXY", "NO_PROXY", "ALL_PROXY"].flatMap((name) => [
    name,
    name.toLowerCase(),
  ]),
);

/** Seconds since 1970 that stand for the time of the build, so that it can be repeated. */
const epochName = "SOURCE_DATE_EPOCH";

/** The time that all steps are to have, in milliseconds; null: their own. */
export function epochOf(given: Variables): InstantMs | null {
  const text = given.get(epochName);
  if (text === undefined || text === "") return null;
  if (/^\d{1,11}$/.test(text)) return (Number(text) * 1_000) as InstantMs;
  throw failure("invalid", `invalid ${epochName}: ${text} is no number of seconds`);
}

interface Platform {
  readonly os: string;
  readonly architecture: string;
  readonly variant: string;
}

/** The predefined arguments of a build that runs on `build` and creates an image for `target`. */
export function platformArguments(
  build: Platform,
  stage: string,
  target: Platform = build,
): Variables {
  const named = (prefix: string, { os, architecture, variant }: Platform) => {
    const whole = [os, architecture, variant].filter((part) => part !== "").join("/");
    const parts = { PLATFORM: whole, OS: os, ARCH: architecture, VARIANT: variant };
    return Object.entries(parts).map(([name, value]) => [`${prefix}${name}`, value] as const);
  };
  return new Map([
    ...named("BUILD", build),
    ...named("TARGET", target),
    ["TARGETSTAGE", stage || "default"],
  ]);
}

/** The values that an ARG gives, in order. `inherited`: those of the ARGs before the first FROM. */
export function declared(
  instruction: Extract<Instruction, { readonly kind: "arg" }>,
  given: Variables,
  inherited: Variables,
  known: Lookup,
  escapeToken: Escape,
): ReadonlyMap<string, string | null> {
  const found = new Map<string, string | null>();
  const seen = derivedLookup(known, (name) => known.get(name) ?? found.get(name) ?? undefined);
  for (const { name, value } of instruction.args) {
    const usual = () =>
      value === null
        ? (inherited.get(name) ?? null)
        : onLine(instruction.line, () => expandWord(value, seen, escapeToken));
    found.set(name, given.get(name) ?? usual());
  }
  return found;
}

/** The variables that FROM sees: those that are `known`, and the ARGs before the first one. */
export function variablesOfFrom(file: Dockerfile, given: Variables, known: Variables): Variables {
  const variables = new Map(known);
  for (const arg of file.args) {
    if (arg.kind !== "arg") continue;
    for (const [name, value] of declared(arg, given, variables, variables, file.escape)) {
      if (value !== null) variables.set(name, value);
    }
  }
  return variables;
}

/** Proxies that the user gave, for every command of the build. */
export function proxiesOf(given: Variables): Variables {
  return new Map([...given].filter(([name]) => proxyNames.has(name)));
}

/** Names of `--build-arg` that no ARG declares. */
export function unusedArguments(
  given: Variables,
  instructions: readonly Instruction[],
): readonly string[] {
  const names = new Set(
    instructions.flatMap((one) => (one.kind === "arg" ? one.args.map(({ name }) => name) : [])),
  );
  const isUsed = (name: string) => names.has(name) || proxyNames.has(name) || name === epochName;
  return [...given.keys()].filter((name) => !isUsed(name)).sort();
}
