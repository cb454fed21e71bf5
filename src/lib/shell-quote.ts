/** Quotes arguments for a POSIX shell. */

/** Quotes `word` so that a shell reads it as a single literal word. */
export function shellQuote(word: string): string {
  return /^[A-Za-z0-9_@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`;
}
