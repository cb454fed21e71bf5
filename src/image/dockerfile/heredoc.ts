/** Heredocs: text in a Dockerfile that stands for a file, or for a script. */

export interface Heredoc {
  readonly name: string;
  /** Leading tabs do not count. */
  readonly dropsTabs: boolean;
  /** Variables are expanded: no part of its name is quoted. */
  readonly expands: boolean;
}
/** A heredoc with the lines behind its instruction. */
export interface HeredocText extends Heredoc {
  /** As it stands in the file. */
  readonly text: string;
}

/** The heredocs that a line begins, in the order of their texts. `hasLine` searches the rest of the file. */
export function heredocsOf(line: string, hasLine: (text: string) => boolean): readonly Heredoc[] {
  return rawWords(line).flatMap((word, at, words) => {
    const isOperator = /^\d*<<-?$/.test(word);
    const heredoc = heredocOf(isOperator ? `${word}${words[at + 1] ?? ""}` : word);
    // `$(( 1 << n ))` looks the same as `<< EOF`, but no line ends it.
    return heredoc === null || (isOperator && !hasLine(heredoc.name)) ? [] : [heredoc];
  });
}

/** The heredoc that a word is, such as `<<EOF`, `<<-"EOF"` or `3<<EOF`; null for any other. */
export function heredocOf(word: string): Heredoc | null {
  const match = /^\d*<<(-?)([^<\s][^<]*)$/.exec(word);
  const [, dash = "", quoted = ""] = match ?? [];
  const name = quoted.replaceAll(/\\(.)|["']/g, "$1");
  if (match === null || name === "") return null;
  return { name, dropsTabs: dash === "-", expands: name === quoted };
}

/** The text without the tabs that do not count. */
export function contentOf({ text, dropsTabs }: HeredocText): string {
  return dropsTabs ? text.replaceAll(/^\t+/gm, "") : text;
}

/** Words with their quotes, split at blanks that are not quoted. */
function rawWords(line: string): readonly string[] {
  return line.match(/(?:\\.|"(?:\\.|[^"\\])*"|'[^']*'|[^\s"'\\]|["'\\])+/gs) ?? [];
}
