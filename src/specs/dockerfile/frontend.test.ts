import { expect, test } from "vitest";
import { requireBuiltInFrontend } from "./frontend.ts";
import { parseFile } from "./parser.ts";

test.each([
  "docker/dockerfile",
  "docker.io/docker/dockerfile:1.7-labs",
  "mirror.example.com/docker/dockerfile:1",
  "mirror.example.com:5000/hub/docker/dockerfile-upstream@sha256:0",
])("uses the built-in frontend for %s", (syntax) => {
  expect(() => requireBuiltInFrontend(syntax)).not.toThrow();
});

test.each(["someone/dockerfile:1", "notdocker/dockerfile", "docker/dockerfile/x"])(
  "rejects the frontend %s",
  (syntax) => {
    expect(() => requireBuiltInFrontend(syntax)).toThrow(`# syntax=${syntax} is not supported`);
  },
);

test("a delimiter with trailing spaces does not end a heredoc, and the error names its line", () => {
  expect(() => parseFile("FROM a\nRUN <<EOF\ntrue\nEOF \n")).toThrow(
    "unterminated heredoc; line 4 has whitespace around EOF",
  );
});

test("a space may follow the heredoc operator", () => {
  const [, run] = parseFile("FROM a\nRUN cat << EOF\ntext\nEOF\n").nodes;
  expect(run?.heredocs).toMatchObject([{ name: "EOF", text: "text\n" }]);
});

test("a shift in an arithmetic expression does not start a heredoc", () => {
  expect(parseFile("FROM a\nRUN echo $(( 1 << n ))\nRUN true\n").nodes).toHaveLength(3);
});
