import { expect, test } from "vitest";
import { readLocatedYaml } from "./located-yaml.ts";
import { readYaml } from "./yaml.ts";

const fence = "found a Markdown code fence";
const space = "found a no-break space (U+00A0)";

test.each([
  ["```yaml\nservices:\n  web: {}\n```\n", 1, fence],
  ["```\nservices:\n  web: {}\n", 1, fence],
  ["services:\n  web:\n    image: a\n```\n", 4, fence],
  ["services:\n  web:\n    image:\u00a0a\n    user: b\n", 3, space],
  ["services:\n  web:\n    image:\u00a0a\n", 3, space],
  ["services:\u00a0\r\n  web: {}\r\n", 1, space],
  ["services:\n\u00a0\u00a0web: {}\n", 2, space],
  ["ports:\n  -\u00a080\n", 2, space],
  ["ports:\n  - target:\u202f80\n", 2, "found a Unicode space (U+202F)"],
])("%j is refused at line %i with the cause", (text, line, problem) => {
  expect(() => readYaml(text)).toThrow(`yaml: line ${line}: ${problem}`);
  expect(() => readLocatedYaml(text, "cluster.yaml")).toThrow(`cluster.yaml:${line}: ${problem}`);
});

test.each([
  ["a: b:\u00a0c\n", { a: "b:\u00a0c" }],
  ["a: \u00a0b\n", { a: "\u00a0b" }],
  ["- A=b\u00a0c\n", ["A=b\u00a0c"]],
  ['"\u00a0a": b\n', { "\u00a0a": "b" }],
  ["a: |\n  ```\n  b:\u00a0c\n", { a: "```\nb:\u00a0c\n" }],
  ["\ufeffa: b\n", { a: "b" }],
])("%j is read as it is", (text, value) => {
  expect(readYaml(text)).toEqual(value);
});
