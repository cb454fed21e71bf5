/** Heredocs: inline text in a Dockerfile that is used as a file or a script. */

export interface Heredoc {
  readonly name: string;
  /** True for `<<-`, which strips leading tabs. */
  readonly stripsTabs: boolean;
  /** True if variables are expanded, which is the case when no part of the delimiter is quoted. */
  readonly expandsVariables: boolean;
}
/** A heredoc together with its body, which follows the instruction. */
export interface HeredocText extends Heredoc {
  /** The body exactly as written in the file. */
  readonly text: string;
}

/**
 * Returns the heredocs that a line opens, in order. `hasLine` checks whether a given line occurs
 * later in the file.
 */
export function findHeredocs(line: string, hasLine: (text: string) => boolean): readonly Heredoc[] {
  return rawWords(line).flatMap((word, index, words) => {
    const isOperator = /^\d*<<-?$/.test(word);
    const heredoc = parseHeredoc(isOperator ? `${word}${words[index + 1] ?? ""}` : word);
    // `$(( 1 << n ))` looks like `<< EOF`, but has no terminating line.
    return heredoc === null || (isOperator && !hasLine(heredoc.name)) ? [] : [heredoc];
  });
}

/**
 * Parses a word such as `<<EOF`, `<<-"EOF"` or `3<<EOF`. Returns null if the word is not a heredoc.
 */
export function parseHeredoc(word: string): Heredoc | null {
  const match = /^\d*<<(-?)([^<\s][^<]*)$/.exec(word);
  const [, dash = "", quoted = ""] = match ?? [];
  const name = quoted.replaceAll(/\\(.)|["']/g, "$1");
  if (match === null || name === "") return null;
  return { name, stripsTabs: dash === "-", expandsVariables: name === quoted };
}

/** Returns the body, with leading tabs stripped for `<<-`. */
export function heredocContent({ text, stripsTabs }: HeredocText): string {
  return stripsTabs ? text.replaceAll(/^\t+/gm, "") : text;
}

/** Splits a line at unquoted whitespace, keeping the quotes. */
function rawWords(line: string): readonly string[] {
  return line.match(/(?:\\.|"(?:\\.|[^"\\])*"|'[^']*'|[^\s"'\\]|["'\\])+/gs) ?? [];
}
