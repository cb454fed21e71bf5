/** Fills in the fields that a record from an earlier release does not have. */

/**
 * Returns `record` with missing fields taken from `defaults`. The type of `record` declares these
 * fields, but old data may lack them.
 */
export function withDefaults<T extends object>(defaults: NoInfer<Partial<T>>, record: T): T {
  return { ...defaults, ...record };
}
