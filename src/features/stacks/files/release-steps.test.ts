// Checks the conversion between `pre_start` and its label, in both directions.
import { expect, test } from "vitest";
import { parse } from "yaml";
import { readServiceSpec } from "../../../api/convert/service-spec.ts";
import { StackExport } from "./export.ts";
import { serviceSpec } from "./services.ts";
import { createStack } from "./stack.ts";
import { readStack } from "./stack-file.ts";

const file = (keys: string): unknown => parse(`services: {web: {image: a, ${keys}}}`);

function convert(...documents: unknown[]) {
  const { file } = readStack(documents, { SET: "x" }, () => []);
  return serviceSpec(createStack("st", { file, path: (path) => path }), "web");
}
const toLabel = (...documents: unknown[]) => convert(...documents).Labels?.["shoal.pre_start"];

test.each<[string, string | undefined]>([
  ["[]", undefined],
  ["[{command: [a, b c]}]", '[{"command":["a","b c"]}]'],
  [`[{command: "a 'b c' $SET $$HOME"}]`, '[{"command":["a","b c","x","$HOME"]}]'],
  [
    "[{image: b, command: null, privileged: false, per_replica: false, x-a: 1}]",
    '[{"image":"b:latest"}]',
  ],
  [
    "[{working_dir: /w, user: u, image: b}, {command: c}]",
    '[{"image":"b:latest","user":"u","working_dir":"/w"},{"command":["c"]}]',
  ],
  ...["{Z: 1, A: '', SET: null, UNSET: null}", "[Z=0, Z=1, A=, SET, UNSET]"].map(
    (variables): [string, string] => [
      `[{image: b, environment: ${variables}}]`,
      '[{"image":"b:latest","environment":["A=","SET=x","Z=1"]}]',
    ],
  ),
])("pre_start: %s becomes the label %s", (steps, label) => {
  expect(toLabel(file(`pre_start: ${steps}`))).toBe(label);
});

test("a later file appends the steps that are new", () => {
  const files = ["[{image: b}, {image: c}]", "[{image: d}, {image: b}]"];
  expect(toLabel(...files.map((steps) => file(`pre_start: ${steps}`)))).toBe(
    '[{"image":"b:latest"},{"image":"c:latest"},{"image":"d:latest"}]',
  );
});

function exportService(keys: string) {
  const stack = new StackExport("st", () => undefined);
  stack.addService(readServiceSpec(convert(file(keys)), "test"));
  const document = stack.toDocument();
  expect(toLabel(document)).toBe(toLabel(file(keys)));
  return (document["services"] as { web: Record<string, unknown> }).web;
}

test("an export has the key instead of the label", () => {
  const web = exportService("pre_start: [{command: a $$B, environment: [C=d=e]}, {image: f}]");
  expect(web["pre_start"]).toEqual([
    { command: ["a", "$$B"], environment: { C: "d=e" } },
    { image: "f:latest" },
  ]);
  expect(web["deploy"]).not.toHaveProperty("labels");
});

test.each(['[ {"command": ["a"]} ]', "[]", "invalid"])(
  "an export keeps the label %s, which the key would change",
  (label) => {
    const web = exportService(`deploy: {labels: {shoal.pre_start: '${label}'}}`);
    expect(web).not.toHaveProperty("pre_start");
  },
);
