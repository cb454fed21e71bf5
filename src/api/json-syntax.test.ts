import { expect, test } from "vitest";
import { jsonSyntaxError } from "./json-syntax.ts";

test.each([
  ["{oops", "invalid character 'o' looking for beginning of object key string"],
  ['{"a":1,}', "invalid character '}' looking for beginning of object key string"],
  ['{"a" 1}', "invalid character '1' after object key"],
  ['{"a":1 "b":2}', `invalid character '"' after object key:value pair`],
  ['{"a":[1,2}', "invalid character '}' after array element"],
  ["[[],{},]", "invalid character ']' looking for beginning of value"],
  ["{\"a\":'b'}", "invalid character '\\'' looking for beginning of value"],
  ["nope", "invalid character 'o' in literal null (expecting 'u')"],
  ['"a\nb"', "invalid character '\\n' in string literal"],
  ['"\\q"', "invalid character 'q' in string escape code"],
  ["-x", "invalid character 'x' in numeric literal"],
  ['{"a":', "unexpected EOF"],
])("reports Go's error message for %j", (text, message) => {
  expect(jsonSyntaxError(text)).toBe(`invalid JSON: ${message}`);
});

test("text after a complete value has its own message", () => {
  expect(jsonSyntaxError('{"a":[true,-1.5e3,"\\u00e4"]} x')).toBe("unexpected content after JSON");
});

test("deep nesting does not overflow the stack", () => {
  expect(jsonSyntaxError("[".repeat(200_000))).toBe("invalid JSON: unexpected EOF");
});
