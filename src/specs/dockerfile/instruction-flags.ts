/** Parses the flags of Dockerfile instructions, such as `--from=build`. */
import { InstructionError } from "./parse-error.ts";

/** `text` takes one value, `flag` is a boolean, and `list` may be repeated. */
export type FlagKind = "text" | "flag" | "list";
export interface Flags {
  text(name: string): string | null;
  flag(name: string): boolean;
  list(name: string): readonly string[];
}

/** Parses the flags described by `kinds`. Throws an InstructionError with BuildKit's wording. */
export function readFlags(
  words: readonly string[],
  kinds: Readonly<Record<string, FlagKind>>,
): Flags {
  const valuesByName = new Map<string, string[]>();
  for (const word of words) {
    const [, name = "", value] = /^--([^=]*)(?:=([\s\S]*))?$/.exec(word) ?? [];
    const kind = Object.hasOwn(kinds, name) ? kinds[name] : undefined;
    if (kind === undefined) throw new InstructionError(`unknown flag: --${name}`);
    const earlierValues = valuesByName.get(name);
    if (earlierValues !== undefined && kind !== "list") {
      throw new InstructionError(`duplicate flag specified: --${name}`);
    }
    if (kind === "flag") checkFlag(name, value);
    else if (value === undefined) throw new InstructionError(`missing a value on flag: --${name}`);
    if (earlierValues === undefined) valuesByName.set(name, [value ?? "true"]);
    else earlierValues.push(value ?? "true");
  }
  return {
    text: (name) => valuesByName.get(name)?.[0] ?? null,
    flag: (name) => valuesByName.get(name)?.[0]?.toLowerCase() === "true",
    list: (name) => valuesByName.get(name) ?? [],
  };
}

function checkFlag(name: string, value: string | undefined): void {
  if (value === "") throw new InstructionError(`missing a value on flag: --${name}`);
  if (value === undefined || /^(true|false)$/i.test(value)) return;
  throw new InstructionError(`expecting boolean value for flag --${name}, not: ${value}`);
}
