/** Parses the terminal sizes that clients send. */

import type { TerminalSize } from "../backend/containers.ts";
import { failure } from "../lib/errors.ts";
import type { GoJsonReader } from "./convert/go-json-reader.ts";
import type { Query } from "./request.ts";

/** The maximum number of rows or columns, which the kernel stores as 16-bit integers. */
const cellsMax = 65_535;

/**
 * Reads the `h` and `w` parameters of a resize. Throws ShoalError("invalid") with Docker's message.
 */
export function readTerminalSize(query: Query): TerminalSize {
  const read = (name: string) => {
    const text = query.get(name);
    if (/^\d{1,5}$/.test(text) && Number(text) <= cellsMax) return Number(text);
    const reason = /^-?\d+$/.test(text) ? "value out of range" : "invalid syntax";
    throw failure(
      "invalid",
      `invalid resize ${name === "h" ? "height" : "width"} ${JSON.stringify(text)}: ${reason}`,
    );
  };
  return { rows: read("h"), columns: read("w") };
}

/** Reads `ConsoleSize`, which is `[height, width]`. Returns null if it is unset or out of range. */
export function readConsoleSize(fields: GoJsonReader): TerminalSize | null {
  const [rows = 0, columns = 0] = fields.numbers("ConsoleSize");
  return rows > 0 && rows <= cellsMax && columns > 0 && columns <= cellsMax
    ? { rows, columns }
    : null;
}
