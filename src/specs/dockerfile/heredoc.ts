/** Heredocs: inline text in a Dockerfile that is used as a file or a script. */

export interface Heredoc {
  readonly name: string;
  /** True for `<<-`, which strips leading tabs. */
  readonly stripsTabs: boolean;
  /** True if variables are expanded, which is the case when the delimiter has no quotes. */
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
 * Parses `<<EOF`, `<<-"EOF"`, `3<<EOF` or `<< EOF`. Returns null for any other text, also if a word
 * follows the delimiter.
 */
export function parseHeredoc(text: string): Heredoc | null {
  const [, dash = "", delimiter = ""] = /^\d*<<(-?)\s*([^<\s][^<]*)$/.exec(text) ?? [];
  if (rawWords(delimiter).length !== 1) return null;
  let isQuoted = false;
  const name = delimiter.replaceAll(/\\(.)|"([^"]*)"|'([^']*)'/gs, (_, escaped, double, single) => {
    isQuoted ||= escaped === undefined;
    return escaped ?? double ?? single;
  });
  return name === "" ? null : { name, stripsTabs: dash === "-", expandsVariables: !isQuoted };
}

/** Returns the body, with leading tabs stripped for `<<-`. */
export function heredocContent({ text, stripsTabs }: HeredocText): string {
  return stripsTabs ? text.replaceAll(/(?<=^|\n)\t+/g, "") : text;
}

/** Splits a line at unquoted whitespace, keeping the quotes. */
function rawWords(line: string): readonly string[] {
  return line.match(/(?:\\.|"(?:\\.|[^"\\])*"|'[^']*'|[^\s"'\\]|["'\\])+/gs) ?? [];
}
