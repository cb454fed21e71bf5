/** Prepares the texts of nodes and users for messages. */
import { abbreviate } from "../../../lib/abbreviate.ts";
import { textLengthMax } from "./limits.ts";

/** Control characters could start a new header, forge a line or reverse the text. */
export function toLine(text: string, lengthMax: number = textLengthMax): string {
  return abbreviate(text.replace(/[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]+/gu, " ").trim(), lengthMax);
}

const commandPattern = /"(?:shoal|docker) [^"]+"/g;

/** Returns the clauses before the first one that quotes a command. */
export function withoutCommands(cause: string): string {
  const start = cause.search(commandPattern);
  return start < 0 ? cause : cause.slice(0, Math.max(0, cause.lastIndexOf("; ", start)));
}
