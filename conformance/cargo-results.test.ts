import { expect, test } from "vitest";
import { isExpectedSkip, readCargoResults } from "./cargo-results.ts";

const output = `
running 5 tests
...Fi
successes:

---- limits stdout ----
SKIPPED: no v2 mount
SKIPPED: no v2 mount

---- talks stdout ----
nothing was skipped here

---- oci::runs stdout ----

!!! SKIPPED: real containers need root (have: false) !!!

successes:
    limits

failures:

---- broken stdout ----
SKIPPED: no v2 mount

test result: FAILED. 3 passed; 1 failed; 1 ignored; 0 measured; 0 filtered out

test result: ok. 7 passed; 0 failed; 0 ignored
`;

test("a test that returned early is counted as skipped, once, and not as passed", () => {
  expect(readCargoResults(output)).toMatchObject({ passed: 8, failed: 1, skipped: 3 });
});

test("a missing kernel feature is an expected skip, and a missing root user is not", () => {
  const { skips } = readCargoResults(output);
  expect(skips.map((skip) => [skip.name, isExpectedSkip(skip)])).toEqual([
    ["limits", true],
    ["oci::runs", false],
  ]);
});
