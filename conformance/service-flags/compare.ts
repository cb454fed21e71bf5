/** Decides whether the Docker CLI and `shoal` did the same for a case. */
import { isDeepStrictEqual } from "node:util";
import { type Case, commandLine } from "./generate.ts";
import { intendedDifferences } from "./intended.ts";
import type { Outcome, Pair } from "./pair.ts";

/** A field that differs. Its path is written like `spec.TaskTemplate.ContainerSpec.Env`. */
export interface Difference {
  readonly path: string;
  readonly docker: unknown;
  readonly shoal: unknown;
}

export interface Comparison {
  readonly generated: Case;
  readonly docker: Outcome;
  readonly shoal: Outcome;
  readonly dockerVersion: number;
}

/** The lists that the Docker CLI builds from a Go map, so that their order changes between runs. */
const unorderedLists = /\.(Env|Secrets|Configs|GenericResources)$/;

/**
 * Returns a report of the differences that are not intended, for the fewest flags that still show
 * one, or null if there are none. `onIntended` is called with the reason of each intended one.
 */
export async function compareCase(
  pair: Pair,
  generated: Case,
  dockerVersion: number,
  onIntended: (reason: string) => void = () => {},
): Promise<string | null> {
  const comparison = { generated, dockerVersion, ...(await pair.run(generated)) };
  const unexplained = findDifferences(comparison).filter((difference) => {
    const intended = intendedDifferences.find(({ explains }) => explains(difference, comparison));
    if (intended !== undefined) onIntended(intended.reason);
    return intended === undefined;
  });
  if (unexplained.length === 0) return null;
  for (const index of generated.flags.keys()) {
    const smaller = { ...generated, flags: generated.flags.toSpliced(index, 1) };
    const report = await compareCase(pair, smaller, dockerVersion);
    if (report !== null) return report;
  }
  const lines = unexplained.map(
    ({ path, docker, shoal }) =>
      `  ${path}: docker ${JSON.stringify(docker)}, shoal ${JSON.stringify(shoal)}`,
  );
  return [JSON.stringify(commandLine(generated)), ...lines].join("\n");
}

export function findDifferences({
  generated,
  docker,
  shoal,
  dockerVersion,
}: Comparison): Difference[] {
  if (docker.spec === undefined || shoal.spec === undefined) {
    // Version 29 has new wording, and of several conflicts either command may report any.
    const hasSameText =
      dockerVersion === 28 && (docker.exitCode === 125 || generated.flags.length <= 1);
    const isBothRefused = docker.spec === shoal.spec && docker.exitCode === shoal.exitCode;
    if (isBothRefused && (!hasSameText || docker.refusal === shoal.refusal)) return [];
    const summary = ({ exitCode, refusal = "accepted" }: Outcome) => `${exitCode} ${refusal}`;
    return [{ path: "refusal", docker: summary(docker), shoal: summary(shoal) }];
  }
  const isUnordered = (path: string): boolean =>
    // Each port of a range also comes from a map.
    unorderedLists.test(path) || (path.endsWith(".Ports") && generated.verb === "create");
  const compare = (path: string, left: unknown, right: unknown): Difference[] => {
    if (isObject(left) && isObject(right)) {
      return [...new Set([...Object.keys(left), ...Object.keys(right)])].flatMap((key) =>
        compare(path === "" ? key : `${path}.${key}`, left[key], right[key]),
      );
    }
    const isEqual = isUnordered(path) ? hasSameEntries : isDeepStrictEqual;
    return isEqual(left, right) ? [] : [{ path, docker: left, shoal: right }];
  };
  return compare("", withoutNoise(docker), withoutNoise(shoal));
}

/** Returns whether two lists have the same entries, in any order and any number of times. */
export function hasSameEntries(left: unknown, right: unknown): boolean {
  if (!Array.isArray(left) || !Array.isArray(right)) return left === right;
  const includesAll = (list: unknown[], entries: unknown[]) =>
    entries.every((entry) => list.some((other) => isDeepStrictEqual(entry, other)));
  return includesAll(left, right) && includesAll(right, left);
}

/** Removes the values that mean the same as no value, and that only one Docker version sends. */
function withoutNoise(outcome: Outcome): unknown {
  return JSON.parse(JSON.stringify(outcome), (key, value: unknown) => {
    const isEmptyDriver = key === "DriverConfig" && isDeepStrictEqual(value, {});
    const isNoise = value === null || isEmptyDriver || (key === "rollback" && value === "none");
    return isNoise ? undefined : value;
  });
}

function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}
