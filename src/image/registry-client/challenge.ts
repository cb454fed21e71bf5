/** Parses the authentication challenges in WWW-Authenticate headers (RFC 9110, 11.6.1). */

export interface Challenge {
  /** The scheme name in lowercase. */
  readonly scheme: string;
  /** The parameters, keyed by lowercase name. */
  readonly parameters: ReadonlyMap<string, string>;
}

const tokenPattern = /[!#$%&'*+.^_`|~0-9A-Za-z-]+/y;
const parameterValuePattern = /\s*=\s*(?:"((?:[^"\\]|\\.)*)"|([^\s,"]*))/y;

/**
 * Returns the challenges of all headers in order. Parsing of a header stops at the first syntax
 * error.
 */
export function parseChallenges(headers: readonly string[]): readonly Challenge[] {
  return headers.flatMap(parseHeader);
}

function parseHeader(text: string): readonly Challenge[] {
  const challenges: { scheme: string; parameters: Map<string, string> }[] = [];
  let position = 0;
  const consume = (pattern: RegExp): RegExpExecArray | null => {
    pattern.lastIndex = position;
    const match = pattern.exec(text);
    if (match !== null) position = pattern.lastIndex;
    return match;
  };
  while (position < text.length) {
    if (consume(/[\s,]+/y) !== null) continue;
    const word = consume(tokenPattern)?.[0];
    if (word === undefined) break;
    const value = consume(parameterValuePattern);
    // A token followed by `=` is a parameter of the current challenge. Any other token starts a new
    // challenge.
    if (value === null) challenges.push({ scheme: word.toLowerCase(), parameters: new Map() });
    else {
      const unquoted = value[1]?.replaceAll(/\\(.)/g, "$1") ?? value[2] ?? "";
      challenges.at(-1)?.parameters.set(word.toLowerCase(), unquoted);
    }
  }
  return challenges;
}
