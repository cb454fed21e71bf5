/** Finds the plain text that every match of a pattern contains, so that most lines need no decoding. */

/** The ASCII characters that stand for themselves in a pattern and in a JSON record. */
const plainCharacter = /^[\w !#%',\-/:;=@`~]$/;
const escapedCharacter = /^[$()*+\-./:?[\]^{|}]$/;
/** A group with flags, quoted text, a character class with a name, and escapes with an argument. */
const unsupportedSyntax = /\(\?[^:P<]|\[:|\\[QpPx\d]/;
const tokenPattern = /\\.|\[\^?\]?(?:\\.|[^\]\\])*\]|\{\d+(?:,\d*)?\}|./gs;

/**
 * Returns texts of which each matching line contains at least one, or null if there are none.
 * `pattern` must be valid in RE2 syntax.
 */
export function findRequiredLiterals(pattern: string): readonly string[] | null {
  if (unsupportedSyntax.test(pattern)) return null;
  /** The runs of plain characters outside of groups, for each alternative. */
  const alternatives: string[][] = [];
  let [runs, run, depth] = [[] as string[], "", 0];
  for (const token of [...(pattern.match(tokenPattern) ?? []), "|"]) {
    const isEscaped = token.startsWith("\\") && escapedCharacter.test(token.slice(1));
    if (depth === 0 && (isEscaped || plainCharacter.test(token))) {
      run += token.slice(-1);
      continue;
    }
    // A repetition can make the character before it optional.
    runs.push(/^[*+?{]/.test(token) ? run.slice(0, -1) : run);
    run = "";
    depth += Number(token === "(") - Number(token === ")");
    if (token !== "|" || depth > 0) continue;
    alternatives.push(runs);
    runs = [];
  }
  const literals = alternatives.map((texts) =>
    texts.reduce((longest, text) => (text.length > longest.length ? text : longest)),
  );
  return literals.includes("") ? null : literals;
}
