import { expect, test } from "vitest";
import type { FileResult, Skip } from "./results.ts";
import { judge } from "./verdict.ts";

const excuses = [{ reason: "the kernel has no ESP", tests: { "a.ts": ["encrypts"] } }];
const result = (file: string, ...skips: Skip[]): FileResult => ({
  file,
  seconds: 1,
  passed: 1,
  failures: [],
  skips,
});

test.each([
  ["a.ts", "encrypts > packets", "missing", true, true],
  ["a.ts", "stores rows", "missing", true, false],
  ["b.ts", "encrypts", "missing", true, false],
  ["b.ts", "stores rows", "missing", false, true],
  ["b.ts", "stores rows", "long", true, true],
  ["a.ts", "encrypts", "unknown", false, false],
] as const)(
  "%s: %s, skipped as %s (strict: %s), passes: %s",
  (file, name, reason, isStrict, ok) => {
    const verdict = judge([result(file, { name, reason })], { isStrict, excuses });
    expect(verdict.hasPassed).toBe(ok);
    expect(ok ? verdict.summary : verdict.failures).toContain(name);
    expect(verdict.total).toBe(
      ok ? "1 passed, 0 failed, 1 skipped" : "1 passed, 1 failed, 0 skipped",
    );
  },
);

test("a run without tests fails", () => {
  expect(judge([], { isStrict: false, excuses }).total).toBe("0 passed, 1 failed, 0 skipped");
});

test("skipped tests are listed by reason and by file", () => {
  const long = (name: string): Skip => ({ name, reason: "long" });
  const results = [
    result("b.ts", long("one"), long("two")),
    result("a.ts", long("three"), { name: "encrypts", reason: "missing" }),
  ];
  expect(judge(results, { isStrict: true, excuses }).summary).toContain(`--long\` (3):
  a.ts
    three
  b.ts
    one
    two

Skipped because the kernel has no ESP (1):
  a.ts
    encrypts
`);
});

test("the ten slowest files are listed, the slowest first", () => {
  const results = [..."abcdefghijkl"].map((file, index) => ({ ...result(file), seconds: index }));
  const { summary } = judge(results, { isStrict: false, excuses });
  expect(summary.match(/(?<= s {2})\w/g)?.join("")).toBe("lkjihgfedc");
});
