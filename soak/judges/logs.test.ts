import { expect, test } from "vitest";
import { checkLogLines } from "./logs.ts";

test.each(["", "1\n3\n", "1\n2\n2\n3\n", "2\n1\n3\n"])(
  "the log %j breaks the promise",
  (output) => {
    expect(() => checkLogLines(output, 3)).toThrow("lacks or repeats lines");
    expect(() => checkLogLines("1\n2\n3\n", 3)).not.toThrow();
  },
);
