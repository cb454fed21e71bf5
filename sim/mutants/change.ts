/**
 * Applies a text replacement to a source file. The text must occur exactly once, so that stale
 * replacements are detected.
 */

/** A replacement in a source file. */
export interface Change {
  readonly find: string;
  readonly replace: string;
}

/** Returns the reason why a change no longer applies to `text`, or null if it applies. */
export function findStaleReason({ find, replace }: Change, text: string): string | null {
  const occurrences = text.split(find).length - 1;
  if (occurrences !== 1) return `its text occurs ${occurrences} times: ${find.trim()}`;
  return find === replace ? "it changes nothing" : null;
}

/** Returns `text` with the change applied. */
export function applyChange({ find, replace }: Change, text: string): string {
  return text.replace(find, () => replace);
}
