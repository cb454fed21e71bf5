/** Finds the key of a stack file that an error message is about. */
import type { Problem } from "./problems.ts";

/** The messages that name an object in the Docker CLI's words, and the key paths that they mean. */
const keyPatterns: readonly (readonly [RegExp, string])[] = [
  [/^\(root\) Additional property (\S+) is not allowed.*/s, "$1"],
  [/^(\S+) Additional property (\S+) is not allowed.*/s, "$1.$2"],
  [/^invalid image reference for service (\S+):.*/s, "services.$1.image"],
  [/^service (\S+): undefined network "(.*)"$/s, "services.$1.networks.$2"],
  [/^(network|volume|secret|config) (\S+): .*/s, "$1s.$2"],
  [/^conflicting parameters .* for volume "(.*)"$/s, "volumes.$1"],
  [/^(unsupported Compose file version|version m).*/s, "version"],
  [/^(?:invalid interpolation format for|error while interpolating) (.*)/s, "$1"],
];

export interface ProblemLocation {
  /** The index of the file in `files`. */
  readonly file: number;
  readonly line: number;
  readonly key: string;
}

/** The line of each key of a file, by its dotted path. */
export type KeyLines = ReadonlyMap<string, number>;

/** Returns the deepest key that a problem concerns. Among equal keys, that of the last file wins. */
export function locateProblem(
  { error: { message }, key, lineKey }: Problem,
  files: readonly KeyLines[],
): ProblemLocation | null {
  const [pattern, replacement = ""] =
    keyPatterns.find(([candidate]) => candidate.test(message)) ?? [];
  const subject = pattern === undefined ? message : message.replace(pattern, replacement);
  const isNamed = (text: string, candidate: string) =>
    text.startsWith(candidate) && /^[.: ]?$/.test(text.charAt(candidate.length));
  let found: ProblemLocation | null = null;
  let exact: Pick<ProblemLocation, "file" | "line"> | null = null;
  for (const [file, lines] of files.entries()) {
    for (const [candidate, line] of lines) {
      // The path of a label in a list ends with its value.
      if (candidate.split("=", 1)[0] === lineKey) exact = { file, line };
      if (!isNamed(subject, candidate) && !isNamed(key, candidate)) continue;
      if (candidate.length >= (found?.key.length ?? 1)) found = { file, line, key: candidate };
    }
  }
  return found && { ...found, ...exact };
}

/** Returns the key path of the object that an error from the manager names, or null. */
export function findObjectKey(message: string, stack: string): string | null {
  const external = /^network "(.*)" is declared as external/.exec(message)?.[1];
  if (external !== undefined) return `networks.${external}`;
  const [, kind, name = ""] =
    /(?:failed to \w+ |invalid |^)(service|network|secret|config) (\S+?):/.exec(message) ?? [];
  if (kind === undefined) return null;
  return `${kind}s.${name.startsWith(`${stack}_`) ? name.slice(stack.length + 1) : name}`;
}

/** Returns the keys of the `shoal.*` labels that a message names. */
export function listLabelKeys(message: string): readonly string[] {
  return message.match(/\bshoal(\.[\w-]+)+/g) ?? [];
}
