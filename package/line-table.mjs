// Converts a source map to the table that src/io/faults/source-lines.ts reads, which also describes the format.
import { SourceMap } from "node:module";

/** Returns the table for `code`, whose source map is `map`. */
export function encodeLineTable(code, map) {
  const sources = new Map(map.sources.map((name, index) => [name, index]));
  const records = [];
  for (const { generatedLine, generatedColumn, originalSource, originalLine } of listMappings(code, map)) {
    const source = sources.get(originalSource);
    if (source === undefined) continue;
    const isRepeated = records.at(-4) === generatedLine + 1 && records.at(-2) === source && records.at(-1) === originalLine + 1;
    if (!isRepeated) records.push(generatedLine + 1, generatedColumn + 1, source, originalLine + 1);
  }
  const numbers = Buffer.alloc(4 + 4 * records.length);
  numbers.writeUInt32LE(records.length / 4);
  for (const [index, number] of records.entries()) numbers.writeUInt32LE(number, 4 + 4 * index);
  return Buffer.concat([numbers, Buffer.from(map.sources.join("\n"))]);
}

/** Node.js can only find the last mapping at or before a position, so this walks backwards through each line. */
function listMappings(code, map) {
  const decoded = new SourceMap(map);
  return code.split("\n").flatMap((text, line) => {
    const mappings = [];
    let mapping = decoded.findEntry(line, text.length);
    while (mapping.generatedLine === line) {
      mappings.push(mapping);
      mapping = decoded.findEntry(line, mapping.generatedColumn - 1);
    }
    return mappings.reverse();
  });
}
