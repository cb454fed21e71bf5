/** WWW-Authenticate: what a registry wants to see before it answers (RFC 9110, 11.6.1). */

export interface Challenge {
  /** Lower case. */
  readonly scheme: string;
  /** Names in lower case. */
  readonly parameters: ReadonlyMap<string, string>;
}

const token = /[!#$%&'*+.^_`|~0-9A-Za-z-]+/y;
const parameter = /\s*=\s*(?:"((?:[^"\\]|\\.)*)"|([^\s,"]*))/y;

/** The challenges of all such headers, in order. What cannot be read ends its header. */
export function parseChallenges(headers: readonly string[]): readonly Challenge[] {
  return headers.flatMap(parseHeader);
}

function parseHeader(text: string): readonly Challenge[] {
  const found: { scheme: string; parameters: Map<string, string> }[] = [];
  let at = 0;
  const take = (pattern: RegExp): RegExpExecArray | null => {
    pattern.lastIndex = at;
    const match = pattern.exec(text);
    if (match !== null) at = pattern.lastIndex;
    return match;
  };
  while (at < text.length) {
    if (take(/[\s,]+/y) !== null) continue;
    const word = take(token)?.[0];
    if (word === undefined) break;
    const value = take(parameter);
    // A word with an equals sign belongs to the challenge before it; one without begins the next.
    if (value === null) found.push({ scheme: word.toLowerCase(), parameters: new Map() });
    else {
      const plain = value[1]?.replaceAll(/\\(.)/g, "$1") ?? value[2] ?? "";
      found.at(-1)?.parameters.set(word.toLowerCase(), plain);
    }
  }
  return found;
}
