/**
 * Checks that only the structure of a JSON document counts toward the limits, for both strings and
 * bytes.
 */
import { expect, test } from "vitest";
import { checkJsonLimits, jsonDepthMax, jsonValuesMax } from "./json-limits.ts";

const nested = (depth: number) => `${'{"a":['.repeat(depth / 2)}${"]}".repeat(depth / 2)}`;
const list = (length: number) => JSON.stringify(new Array(length).fill(0));

test.each([
  ["the deepest nesting", nested(jsonDepthMax), null],
  ["one level more", `[${nested(jsonDepthMax)}]`, "body is nested more than 100 levels deep"],
  ["many shallow values", `[${"[[]],".repeat(1_000)}0]`, null],
  ["brackets and escapes in a string", JSON.stringify(`\\"${"[,".repeat(400_000)}`), null],
  ["nesting after an escaped backslash", `["\\\\",${nested(200)}]`, "is nested"],
  ["nesting after an escaped quote", `["\\\\\\"${nested(200).replaceAll('"', "")}"]`, null],
  ["nesting after an empty string", `["",${nested(200)}]`, "is nested"],
  ["nesting after text that is not ASCII", `["Ģ∢",${nested(200)}]`, "is nested"],
  ["brackets in a string that does not end", `"${"[".repeat(200)}`, null],
  ["the most values", list(jsonValuesMax), null],
  ["one value more", list(jsonValuesMax + 1), "body has more than 300000 values"],
])("%s", (_, text, message) => {
  for (const json of [text, new TextEncoder().encode(text)]) {
    const check = expect(() => checkJsonLimits(json, "body"));
    if (message === null) check.not.toThrow();
    else check.toThrow(message);
  }
});
