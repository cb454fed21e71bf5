/** Parses the kinds of values that several log drivers use, with Docker's error messages. */
import { failure } from "../lib/errors.ts";

export type LogOptionValues = Readonly<Record<string, string>>;

export function parseBool(text: string): boolean {
  if (["1", "t", "T", "true", "TRUE", "True"].includes(text)) return true;
  if (["0", "f", "F", "false", "FALSE", "False"].includes(text)) return false;
  throw failure("invalid", `strconv.ParseBool: parsing "${text}": invalid syntax`);
}

export function parseBytes(text: string, unit: 1000 | 1024): number {
  const match = /^(\d+(?:\.\d+)?)\s*([kmgt]?)i?b?$/i.exec(text.trim());
  const power = " kmgt".indexOf((match?.[2] || " ").toLowerCase());
  const bytes = Math.floor(Number(match?.[1] ?? 0) * unit ** power);
  if (match === null) throw failure("invalid", `invalid size: '${text}'`);
  if (bytes <= 0) throw failure("invalid", "max-size must be a positive number");
  return bytes;
}
