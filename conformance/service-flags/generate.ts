/** Generates command lines of `service create` and `service update` from a seed. */
import { serviceCreateFlags, serviceUpdateFlags } from "../../src/cli/service-flags.ts";
import type { ServiceSpecJson } from "../../src/specs/engine-types.ts";
import { Draw } from "../differential/draw.ts";
import { drawService } from "./services.ts";
import { flagValues, images, type Verb } from "./values.ts";

/** One use of a flag. `words` is one of the ways to write it. */
export interface FlagUse {
  readonly name: string;
  readonly value: string;
  readonly words: readonly string[];
}

export interface Case {
  readonly verb: Verb;
  readonly flags: readonly FlagUse[];
  readonly operands: readonly string[];
  /** The service that an update applies to. */
  readonly existing: ServiceSpecJson;
}

/** Flags that refuse most others, and so are drawn less often in a combination. */
const exclusiveFlags = /^(rollback|credential-spec|max-concurrent|no-healthcheck|log-opt|mode)$/;

/** Draws a few flags with related names, or many unrelated flags. At most one value is invalid. */
export function drawCase(seed: number): Case {
  const draw = new Draw(seed);
  const verb = draw.one<Verb>("create", "update", "update");
  const names = Object.keys(flagValues[verb]);
  const family = familyOf(draw.one(...names));
  const isRelated = draw.chance(50);
  const candidates = isRelated ? names.filter((name) => familyOf(name) === family) : names;
  const chosen = Array.from({ length: 1 + draw.below(isRelated ? 5 : 12) }, () =>
    draw.one(...candidates),
  ).filter((name) => isRelated || !exclusiveFlags.test(name) || draw.chance(30));
  const invalidIndex = draw.chance(15) ? draw.below(chosen.length) : -1;
  const flags = chosen.map((name, index) => {
    const { valid = [], invalid = valid } = flagValues[verb][name] ?? {};
    return drawUse(draw, verb, name, draw.one(...(index === invalidIndex ? invalid : valid)));
  });
  return completeCase(draw, verb, flags);
}

/** Returns one case for each value of each flag. */
export function singleFlagCases(seed: number): Case[] {
  const uses = (["create", "update"] as const).flatMap((verb) =>
    Object.entries(flagValues[verb]).flatMap(([name, { valid, invalid = [] }]) =>
      [...valid, ...invalid].map((value) => ({ verb, name, value })),
    ),
  );
  return uses.map(({ verb, name, value }, index) => {
    const draw = new Draw(seed + index);
    return completeCase(draw, verb, [drawUse(draw, verb, name, value)]);
  });
}

export function commandLine({ verb, flags, operands }: Case): string[] {
  return ["service", verb, "-d", ...flags.flatMap(({ words }) => words), ...operands];
}

/** Returns the name that the flags for one part of a spec have in common. */
function familyOf(name: string): string {
  if (/^(mode|replicas|max-concurrent)/.test(name)) return "mode";
  if (/^(image|no-resolve-image|with-registry-auth|rollback$)/.test(name)) return "image";
  if (/^(limit|reserve|generic)-/.test(name)) return "resources";
  return name === "no-healthcheck" ? "health" : (name.split("-")[0] ?? "");
}

function drawUse(draw: Draw, verb: Verb, name: string, value: string): FlagUse {
  const flags = verb === "create" ? serviceCreateFlags : serviceUpdateFlags;
  const { kind, short } = flags.find((flag) => flag.name === name) ?? {};
  const forms = [[`--${name}=${value}`]];
  if (kind !== "bool") forms.push([`--${name}`, value]);
  else if (value === "true") forms.push([`--${name}`], [`--${name}`]);
  if (short !== undefined && value !== "") {
    forms.push([`-${short}=${value}`]);
    if (kind !== "bool") {
      forms.push([`-${short}`, value], [`-${short}${value}`], [`-d${short}`, value]);
    } else if (value === "true") forms.push([`-${short}`], [`-d${short}`]);
  }
  return { name, value, words: draw.one(...forms) };
}

function completeCase(draw: Draw, verb: Verb, flags: readonly FlagUse[]): Case {
  const args = draw.one<string[]>([], [], ["sleep", "1"], ["sh", "-c", "a b", "--tty=no", ""]);
  const operands = verb === "create" ? [draw.one(...images), ...args] : ["web"];
  return {
    verb,
    flags,
    operands: draw.chance(5) ? ["--", ...operands] : operands,
    existing: drawService(draw),
  };
}
