/** Build variables, which are supplied by `--build-arg` and declared by ARG. */
import type { InstantMs } from "../../lib/clock.ts";
import { failure } from "../../lib/errors.ts";
import { derivedLookup, type Escape, expandWord, type Lookup, type Variables } from "./expand.ts";
import type { Instruction } from "./instructions.ts";
import { withLineNumber } from "./parse-error.ts";
import { type BuildRules, buildKitRules } from "./rules.ts";
import { type StageState, stageVariables } from "./stage-state.ts";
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
export function parseSourceDateEpoch(
  buildArgs: Variables,
  globalArgs: Variables,
): InstantMs | null {
  const text = buildArgs.get(epochName) ?? globalArgs.get(epochName);
  if (text === undefined || text === "") return null;
  if (/^\d{1,11}$/.test(text)) return (Number(text) * 1_000) as InstantMs;
  throw failure(
    "invalid",
    `invalid ${epochName}: ${text} is not a number of seconds; pass one, such as the output of "git log -1 --format=%ct"`,
  );
}

/** Returns false if the build is told to skip the ONBUILD triggers of its base images. */
export function runsTriggers(buildArgs: Variables, globalArgs: Variables): boolean {
  const name = "BUILDKIT_DISABLE_ONBUILD";
  const text = buildArgs.get(name) ?? globalArgs.get(name) ?? "";
  if (/^(1|t|true)$/i.test(text)) return false;
  if (/^(0|f|false|)$/i.test(text)) return true;
  throw failure("invalid", `invalid ${name} value "${text}"; use true or false`);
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
  target: Platform = buildPlatform,
): Variables {
  const platformEntries = (prefix: string, { os, architecture, variant }: Platform) => {
    const platformName = [os, architecture, variant].filter((part) => part !== "").join("/");
    const parts = {
      PLATFORM: platformName,
      OS: os,
      OSVERSION: "",
      ARCH: architecture,
      VARIANT: variant,
    };
    return Object.entries(parts).map(([name, value]) => [`${prefix}${name}`, value] as const);
  };
  return new Map([
    ...platformEntries("BUILD", buildPlatform),
    ...platformEntries("TARGET", target),
  ]);
}

type ArgInstruction = Extract<Instruction, { readonly kind: "arg" }>;

export interface ArgumentScope {
  readonly buildArgs: Variables;
  /** The predefined arguments, and those that are declared before the first FROM. */
  readonly globalArgs: Variables;
  readonly escape: Escape;
  readonly rules: BuildRules;
}

/** Returns the changes that an ARG makes to the arguments of a stage. Null removes a value. */
export function evaluateStageArg(
  instruction: ArgInstruction,
  state: StageState,
  scope: ArgumentScope,
): ReadonlyMap<string, string | null> {
  const env = stageVariables({ file: state.file, args: new Map() });
  const isHidden = (name: string) =>
    scope.rules.redeclaredArgument === "yields to ENV" && env.get(name) !== undefined;
  return evaluateArg(instruction, stageVariables(state), scope, isHidden);
}

/** Returns the values of an ARG in order. Those that are hidden, or that change nothing, are left out. */
export function evaluateArg(
  { args, line }: ArgInstruction,
  inScope: Lookup,
  { buildArgs, globalArgs, escape: escapeToken, rules }: ArgumentScope,
  isHidden: (name: string) => boolean = () => false,
): ReadonlyMap<string, string | null> {
  const values = new Map<string, string | null>();
  const visible = derivedLookup(inScope, (name) => values.get(name) ?? inScope.get(name));
  for (const { name, value: word } of args) {
    const value =
      buildArgs.get(name) ??
      (word === null
        ? (globalArgs.get(name) ?? null)
        : withLineNumber(line, () => expandWord(word, visible, escapeToken)));
    const keepsValue = value === null && rules.redeclaredArgument === "latest value wins";
    if (!keepsValue && !isHidden(name)) values.set(name, value);
  }
  return values;
}

/**
 * Returns the variables visible to FROM: the predefined ones and the ARGs before the first FROM.
 * `target` is the stage to build, or empty for the last one.
 */
export function evaluateGlobalArgs(
  file: Dockerfile,
  target: string,
  buildArgs: Variables,
  platformArgs: Variables,
): Variables {
  const stage = target || file.stages.at(-1)?.name || "default";
  const predefined = [...platformArgs, ["TARGETSTAGE", stage] as const];
  const variables = new Map(
    predefined.map(([name, value]) => [name, buildArgs.get(name) ?? value]),
  );
  const scope = { buildArgs, globalArgs: new Map(), escape: file.escape, rules: buildKitRules };
  for (const arg of file.args) {
    if (arg.kind !== "arg") continue;
    for (const [name, value] of evaluateArg(arg, variables, scope)) {
      if (value !== null) variables.set(name, value);
    }
  }
  return variables;
}

/**
 * Returns the proxy variables among the build arguments. They apply to every command of the build.
 */
export function proxyVariables(buildArgs: Variables, rules: BuildRules): Variables {
  if (rules.proxyArguments === "as given")
    return new Map([...buildArgs].filter(([name]) => proxyNames.has(name)));
  const variables = new Map<string, string>();
  for (const name of [...buildArgs.keys()].sort()) {
    if (!proxyNames.has(name.toLowerCase())) continue;
    const value = buildArgs.get(name) ?? "";
    variables.set(name.toUpperCase(), value).set(name.toLowerCase(), value);
  }
  return new Map([...variables].filter(([, value]) => value !== ""));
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
