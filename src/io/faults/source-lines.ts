/**
 * Translates the positions in stack traces of the bundled daemon to source lines.
 *
 * Node.js would keep source maps in memory, and decoding one blocks the event loop. The build
 * therefore writes a table that needs no decoding, `NAME.cjs.lines`, beside each file of the bundle.
 * It has the number of records, the sorted records, and the names of the sources, one on each line.
 * A record has a line and a column of the bundle, the index of a source, and a line of that source.
 * Numbers have 32 bits in little-endian order, and lines and columns start at 1.
 */
import { readFileSync, statSync } from "node:fs";

const headerBytes = 4;
const recordBytes = 16;
/** Bounds the work for one text, which may quote a user's input. */
const positionsMax = 200;

/** Replaces each position in a bundle of `directory` with `src/FILE.ts:LINE`, if it is known. */
export function withSourceLines(text: string, directory: string = import.meta.dirname): string {
  const prefix = `${directory}/`;
  if (!text.includes(prefix)) return text;
  const tables = new Map<string, Buffer | null>();
  const [start, ...parts] = text.split(prefix);
  const translated = parts.map((part, index) => {
    const [position, file, line, column] = /^([\w-]+\.cjs):(\d+):(\d+)/.exec(part) ?? [];
    if (position === undefined || file === undefined || index >= positionsMax) return prefix + part;
    if (!tables.has(file)) tables.set(file, readTable(`${prefix}${file}.lines`));
    const table = tables.get(file);
    const source = table ? findSourceLine(table, Number(line), Number(column)) : null;
    return source === null ? prefix + part : source + part.slice(position.length);
  });
  return start + translated.join("");
}

/** Returns null if the table is unusable, so that the error is still reported. */
function readTable(path: string): Buffer | null {
  try {
    // A table that an upgrade installed after this process started describes other code.
    if (statSync(path).ctimeMs > performance.timeOrigin) return null;
    const table = readFileSync(path);
    return table.length > recordOffset(table.readUInt32LE(0)) ? table : null;
  } catch {
    return null;
  }
}

/** Finds the last record of `line` that starts at or before `column`. */
function findSourceLine(table: Buffer, line: number, column: number): string | null {
  const count = table.readUInt32LE(0);
  const field = (record: number, index: number) =>
    table.readUInt32LE(recordOffset(record) + 4 * index);
  let [low, high] = [0, count];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((field(middle, 0) - line || field(middle, 1) - column) <= 0) low = middle + 1;
    else high = middle;
  }
  const record = low - 1;
  if (record < 0 || field(record, 0) !== line) return null;
  const source = table.toString("utf8", recordOffset(count)).split("\n")[field(record, 2)];
  return source === undefined ? null : `${source}:${field(record, 3)}`;
}

function recordOffset(record: number): number {
  return headerBytes + recordBytes * record;
}
