/** Finds the key of a stack file that an error message is about. */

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

export interface KeyLocation {
  readonly key: string;
  readonly line: number;
}

/** Returns the deepest key of `lines` that the message names. `lines` maps key paths to line numbers. */
export function locateError(
  message: string,
  lines: ReadonlyMap<string, number>,
): KeyLocation | null {
  const forbiddenKey = /^Compose file contains unsupported options:\s+(\w+):/.exec(message)?.[1];
  const [pattern, replacement = ""] =
    keyPatterns.find(([candidate]) => candidate.test(message)) ?? [];
  const subject = pattern === undefined ? message : message.replace(pattern, replacement);
  let found: KeyLocation | null = null;
  for (const [key, line] of lines) {
    if (
      forbiddenKey !== undefined &&
      key.startsWith("services.") &&
      key.endsWith(`.${forbiddenKey}`)
    ) {
      return { key, line };
    }
    const isNamed = subject.startsWith(key) && /^[.: ]?$/.test(subject.charAt(key.length));
    if (isNamed && key.length > (found?.key.length ?? 0)) found = { key, line };
  }
  return found;
}

/** Returns the key path of the object that an error from the manager names, or null. */
export function findObjectKey(message: string, stack: string): string | null {
  const [, kind, name = ""] =
    /(?:failed to \w+ |invalid |^)(service|network|secret|config) (\S+?):/.exec(message) ?? [];
  if (kind === undefined) return null;
  return `${kind}s.${name.startsWith(`${stack}_`) ? name.slice(stack.length + 1) : name}`;
}
