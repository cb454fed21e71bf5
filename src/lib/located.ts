/** A parsed value with its line number, so that validation errors can point to the line. */
export interface Located {
  /** The line number, starting at 1. For a map entry, this is the line of the key. */
  readonly line: number;
  readonly value:
    | string
    | number
    | boolean
    | null
    | readonly Located[]
    | ReadonlyMap<string, Located>;
}
