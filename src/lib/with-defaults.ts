/** Fills in the fields that a record from an earlier release does not have. */

/** Returns `record` with the `defaults` for its missing fields. The type of `record` already claims them. */
export function withDefaults<T extends object>(defaults: NoInfer<Partial<T>>, record: T): T {
  return { ...defaults, ...record };
}
