import { expect, test } from "vitest";
import { parseMode } from "./file-mode.ts";

test.each([
  ["0640", "777", "file", "640"],
  ["+x", "644", "file", "755"],
  ["u=rwX,go=rX", "600", "file", "644"],
  ["u=rwX,go=rX", "700", "file", "755"],
  ["u=rwX,go=rX", "600", "directory", "755"],
  ["a-w", "666", "file", "444"],
  ["g=u", "740", "file", "770"],
  ["g=u", "2755", "directory", "2775"],
  ["a=rx", "7777", "directory", "1555"],
  ["o+t", "755", "directory", "755"],
  ["u+t", "755", "directory", "1755"],
  ["+wt", "555", "directory", "1555"],
  ["o=", "777", "file", "770"],
  ["u+s,+t", "755", "directory", "5755"],
  ["ug+x-w", "666", "file", "556"],
])("--chmod=%s changes the mode %s of a %s to %s", (text, before, kind, after) => {
  const mode = parseMode(text)(Number.parseInt(before, 8), kind === "directory");
  expect(mode.toString(8)).toBe(after);
});

test.each(["", "888", "17777", "u", "x+u", "u+x,", "+ux", "-1"])("rejects --chmod=%j", (text) => {
  expect(() => parseMode(text)).toThrow("invalid chmod parameter");
});
