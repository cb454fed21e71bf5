/** Prepares the texts of nodes and users for messages. */
import { abbreviate } from "../../../lib/abbreviate.ts";
import { textLengthMax } from "./limits.ts";

/** Control characters could start a new header, forge a line or reverse the text. */
export function toLine(text: string, lengthMax: number = textLengthMax): string {
  return abbreviate(text.replace(/[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]+/gu, " ").trim(), lengthMax);
}
