/** Values of a text with the lines where they stand, so that whoever refuses one can say where. */
export interface Located {
  /** From 1; of a map's entry the line of its key. */
  readonly line: number;
  readonly value:
    | string
    | number
    | boolean
    | null
    | readonly Located[]
    | ReadonlyMap<string, Located>;
}
