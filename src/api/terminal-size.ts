/** Sizes of terminals, as clients send them. */

import type { TerminalSize } from "../backend/containers.ts";
import { failure } from "../lib/errors.ts";
import type { GoJsonReader } from "./convert/go-json-reader.ts";
import type { Query } from "./request.ts";

/** Most rows or columns of a terminal: the kernel's own type ends there. */
const cellsMax = 65_535;

/** `h` and `w` of a resize. Throws ShoalError("invalid") in docker's words. */
export function readTerminalSize(query: Query): TerminalSize {
  const read = (name: string) => {
    const text = query.get(name);
    if (/^\d{1,5}$/.test(text) && Number(text) <= cellsMax) return Number(text);
    const why = /^-?\d+$/.test(text) ? "value out of range" : "invalid syntax";
    throw failure(
      "invalid",
      `invalid resize ${name === "h" ? "height" : "width"} ${JSON.stringify(text)}: ${why}`,
    );
  };
  return { rows: read("h"), columns: read("w") };
}

/** `ConsoleSize` of a body: height and width; null where it is unset. */
export function readConsoleSize(fields: GoJsonReader): TerminalSize | null {
  const [rows = 0, columns = 0] = fields.numbers("ConsoleSize");
  return rows > 0 && rows <= cellsMax && columns > 0 && columns <= cellsMax
    ? { rows, columns }
    : null;
}
