import { Readable } from "node:stream";
import { expect, test } from "vitest";
import { readLines } from "./lines.ts";

test.each([1, 2, 100])("only a line feed ends a line, with chunks of %i bytes", async (size) => {
  const expected = ["a\u2028b\u2029c\rd", "", "é", "last"];
  const bytes = Buffer.from(expected.join("\n"));
  const chunks = Array.from({ length: Math.ceil(bytes.length / size) }, (_, index) =>
    bytes.subarray(index * size, (index + 1) * size),
  );
  const lines: string[] = [];
  await readLines(Readable.from(chunks, { objectMode: false }), (line) => lines.push(line));
  expect(lines).toEqual(expected);
});
