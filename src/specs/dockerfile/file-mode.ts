/**
 * Parses the value of `--chmod`: an octal mode, or symbolic clauses as in chmod(1) with a umask of 0.
 */
import { failure } from "../../lib/errors.ts";

/** Returns the new permission bits of a file that has `mode`. */
export type ModeChange = (mode: number, isDirectory: boolean) => number;

const clause = /^([ugoa]*)((?:[-+=](?:[ugo]|[rwxXst]*))+)$/;
/** The bits that belong to each class of users. As in BuildKit, the sticky bit belongs to none. */
const classBits: Readonly<Record<string, number>> = { u: 0o4700, g: 0o2070, o: 0o0007, a: 0o6777 };
const stickyBit = 0o1000;
const permissionBits: Readonly<Record<string, number>> = {
  r: 0o444,
  w: 0o222,
  x: 0o111,
  s: 0o6000,
  t: stickyBit,
};
const classShifts: Readonly<Record<string, number>> = { u: 6, g: 3, o: 0 };

/** Parses a `--chmod` value. Throws ShoalError("invalid") with BuildKit's wording. */
export function parseMode(text: string): ModeChange {
  const invalid = (reason: string) =>
    failure("invalid", `invalid chmod parameter: '${text}'. ${reason}`);
  if (/^\d+$/.test(text)) {
    const octal = /^[0-7]+$/.test(text) ? Number.parseInt(text, 8) : Number.POSITIVE_INFINITY;
    if (octal > 0o7777) throw invalid("it should be octal string and between 0 and 07777");
    return () => octal;
  }
  const actions = text.split(",").flatMap((part) => {
    const [, classes, operations] = clause.exec(part) ?? [];
    if (operations === undefined) throw invalid("use an octal mode, or one such as u=rwX,go=rX");
    return operations
      .split(/(?=[-+=])/)
      .map((operation) => ({ mask: findMask(classes ?? "", operation), operation }));
  });
  return (original, isDirectory) => {
    const isSearchable = isDirectory || (original & 0o111) !== 0;
    return actions.reduce((mode, { mask, operation }) => {
      const bits = mask & permissionsToBits(operation.slice(1), mode, isSearchable);
      if (operation.startsWith("-")) return mode & ~bits;
      return (operation.startsWith("=") ? mode & ~mask : mode) | bits;
    }, original & 0o7777);
  };
}

/** Returns the bits that an operation such as `+x` may change for these classes of users. */
function findMask(classes: string, operation: string): number {
  const mask = [...(classes || "a")].reduce((bits, name) => bits | (classBits[name] ?? 0), 0);
  if (/[ugo]/.test(operation)) return mask & 0o777;
  if (!operation.includes("t") || /^o+$/.test(classes)) return mask;
  // Without a class, BuildKit ignores the other permissions beside `t`.
  return classes === "" ? stickyBit : mask | stickyBit;
}

function permissionsToBits(permissions: string, mode: number, isSearchable: boolean): number {
  // `g=u` copies the permissions of another class.
  const shift = classShifts[permissions];
  if (shift !== undefined) return ((mode >> shift) & 0o7) * 0o111;
  const letters = permissions.replaceAll("X", isSearchable ? "x" : "");
  return [...letters].reduce((bits, letter) => bits | (permissionBits[letter] ?? 0), 0);
}
