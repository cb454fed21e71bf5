/**
 * Ties the reason of a status to its text. A node of an earlier release copies a status with fields
 * that it does not know, so it can replace the text and keep a reason that no longer applies.
 */

export type WithChecksum<R> = R & {
  /** The checksum of the text that was written with this reason. */
  readonly checksum: number;
};

export function withChecksum<const R extends object>(reason: R, text: string): WithChecksum<R> {
  return Object.assign({}, reason, { checksum: checksumOf(text) });
}

/** Returns true if `reason`, which can be any value, has one of the kinds and belongs to the text. */
export function isReasonFor(reason: unknown, kinds: readonly string[], text: string): boolean {
  if (typeof reason !== "object" || reason === null) return false;
  const { kind, checksum } = reason as { readonly kind?: unknown; readonly checksum?: unknown };
  return kinds.some((known) => known === kind) && checksum === checksumOf(text);
}

/** The upper 30 bits of FNV-1a, which V8 stores without an allocation. It is a stored format. */
function checksumOf(text: string): number {
  let hash = 0x811c9dc5;
  for (let index = 0; index < text.length; index++) {
    hash = Math.imul(hash ^ text.charCodeAt(index), 0x01000193);
  }
  return hash >>> 2;
}
