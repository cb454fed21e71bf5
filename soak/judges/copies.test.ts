/** The judge of copies fails on bad input. */
import { expect, test } from "vitest";
import { checkCopy } from "./copies.ts";

const [source, copy] = ["backed-up\nlater\n", "backed-up\nin-copy\n"];

test("a copy has the backup and its own writes, and the source has none of these writes", () => {
  expect(() => checkCopy(source, copy)).not.toThrow();
  expect(() => checkCopy(`${source}in-copy\n`, copy)).toThrow("has changed its source");
  expect(() => checkCopy(source, "in-copy\n")).toThrow("differs from the backup");
  expect(() => checkCopy(source, `${source}in-copy\n`)).toThrow("differs from the backup");
});
