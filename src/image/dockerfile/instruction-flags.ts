/** Flags of a Dockerfile's instructions, such as `--from=build`. */
import { Refusal } from "./parse-error.ts";

/** `flag`: true or false; `list`: may come again. */
export type FlagKind = "text" | "flag" | "list";
export interface Flags {
  text(name: string): string | null;
  flag(name: string): boolean;
  list(name: string): readonly string[];
}

/** Reads flags of the kinds that `known` names. Throws a Refusal in BuildKit's words. */
export function readFlags(
  given: readonly string[],
  known: Readonly<Record<string, FlagKind>>,
): Flags {
  const found = new Map<string, string[]>();
  for (const word of given) {
    const [, name = "", value] = /^--([^=]*)(?:=([\s\S]*))?$/.exec(word) ?? [];
    const kind = Object.hasOwn(known, name) ? known[name] : undefined;
    if (kind === undefined) throw new Refusal(`unknown flag: --${name}`);
    const before = found.get(name);
    if (before !== undefined && kind !== "list") {
      throw new Refusal(`duplicate flag specified: --${name}`);
    }
    if (kind === "flag") checkFlag(name, value);
    else if (value === undefined) throw new Refusal(`missing a value on flag: --${name}`);
    if (before === undefined) found.set(name, [value ?? "true"]);
    else before.push(value ?? "true");
  }
  return {
    text: (name) => found.get(name)?.[0] ?? null,
    flag: (name) => found.get(name)?.[0]?.toLowerCase() === "true",
    list: (name) => found.get(name) ?? [],
  };
}

function checkFlag(name: string, value: string | undefined): void {
  if (value === "") throw new Refusal(`missing a value on flag: --${name}`);
  if (value === undefined || /^(true|false)$/i.test(value)) return;
  throw new Refusal(`expecting boolean value for flag --${name}, not: ${value}`);
}
