/** Tests that the targets and the outline of a Dockerfile have the same format as BuildKit's. */
import { expect, test } from "vitest";
import { outlineResult, targetsResult } from "./outline-result.ts";

const text = "FROM a AS b\n";
const lines = { first: 1, last: 1 };
const target = { name: "b", isDefault: true, description: "the tools", base: "a", platform: null };
const outline = {
  name: "b",
  description: "the tools",
  args: [{ name: "KIND", value: "big", description: "what is made", ...lines }],
  secrets: [{ name: "key", isRequired: true, ...lines }],
  agents: [],
};
const described = { text, targets: [{ ...target, ...lines }], outline };
const location = { ranges: [{ start: { line: 1 }, end: { line: 1 } }] };
const read = (bytes: Uint8Array | undefined) => Buffer.from(bytes ?? []).toString();

test("formats the list of targets", () => {
  const result = targetsResult(described);
  expect(read(result["result.txt"])).toBe("TARGET        DESCRIPTION\nb (default)   the tools\n");
  expect(JSON.parse(read(result["result.json"]))).toEqual({
    targets: [{ name: "b", default: true, description: "the tools", base: "a", location }],
    sources: [btoa(text)],
  });
});

test("formats the outline of a target", () => {
  const result = outlineResult(described);
  expect(read(result["result.txt"])).toBe(
    "TARGET:        b\nDESCRIPTION:   the tools\n\nBUILD ARG   VALUE   DESCRIPTION\nKIND        big     what is made\n\nSECRET   REQUIRED\nkey      true\n\n",
  );
  expect(JSON.parse(read(result["result.json"]))).toEqual({
    name: "b",
    description: "the tools",
    args: [{ name: "KIND", value: "big", description: "what is made", location }],
    secrets: [{ name: "key", required: true, location }],
    ssh: [],
    sources: [btoa(text)],
  });
});
