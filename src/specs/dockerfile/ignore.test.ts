/** Verifies that `.dockerignore` excludes the same files as in Docker. */
import { expect, test } from "vitest";
import { parseIgnore } from "./ignore.ts";

test.each([
  ["*.log", ["a.log"], ["x/a.log", "a.txt"]],
  ["**/*.log", ["a.log", "x/y/a.log"], ["a.txt"]],
  ["**/deep.txt", ["deep.txt", "x/deep.txt", "x/y/deep.txt"], ["x/deep"]],
  ["sub", ["sub", "sub/x", "sub/y/z"], ["subs", "x/sub"]],
  ["/sub/", ["sub/x"], ["x/sub/y"]],
  ["*\n!keep", ["a", "b/c"], ["keep", "keep/x"]],
  ["*.md\n!README*.md\nREADME-secret.md", ["a.md", "README-secret.md"], ["README.md"]],
  ["a/**", ["a/x", "a/x/y"], ["a", "b"]],
  ["a/**/b", ["a/b", "a/x/b", "a/x/y/b/c"], ["a/x"]],
  ["# note\n  x  \n\n./y/../z", ["x", "z"], ["y", "# note"]],
  ["[a-c]?\n[^x]z", ["a1", "yz"], ["d1", "xz"]],
  ["**.md", ["a.md", "x/y/a.md"], ["a.txt"]],
  ["a**z", ["az", "ab/z", "a/b/z"], ["abz", "b/az"]],
  ["log**", ["log", "logs/a"], ["x/log"]],
  // The exception has not decided about the directory, so its files do not inherit it.
  ["**/*.txt\n!dir", ["dir/a.txt"], ["dir", "dir/a.md"]],
  ["", [], ["a"]],
] as const)("%j", (text, ignored, kept) => {
  const isIgnored = parseIgnore(text);
  expect([...ignored, ...kept].filter(isIgnored)).toEqual([...ignored]);
});

test.each([["!"], ["a[b"], ["a\\"]])("rejects %j", (text) => {
  expect(() => parseIgnore(text)).toThrow(/illegal exclusion|syntax error in pattern/);
});
