import { expect, test } from "vitest";
import { readCargoResults } from "./cargo-results.ts";

const output = `
running 5 tests
test limits ... ok
test broken ... FAILED
test half ... ignored, the other half of limits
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
`;

test("a test that returned early is counted as skipped, once, and not as passed", () => {
  const { passed, failures, skips } = readCargoResults(output, false);
  expect([passed, failures.map(({ name }) => name)]).toEqual([1, ["broken"]]);
  expect(skips.map(({ name, reason }) => [name, reason])).toEqual([
    ["half", "helper"],
    ["limits", "missing"],
    ["oci::runs", "unknown"],
  ]);
});

test("a failure has the message of its panic, and nothing of another test", () => {
  const text = `test a ... FAILED
test b ... FAILED
failures:

---- a stdout ----
starting
thread 'a' panicked at a.rs:1:
lost rows

---- b stdout ----
Error: no mount

failures:
    a
    b`;
  expect(readCargoResults(text, false).failures).toEqual([
    { name: "a", message: "thread 'a' panicked at a.rs:1:\nlost rows" },
    { name: "b", message: "Error: no mount" },
  ]);
});

test("a test that is ignored for another reason is not accepted", () => {
  const text = "test a ... ignored\ntest result: ok. 0 passed; 0 failed; 1 ignored";
  expect(readCargoResults(text, true).skips).toMatchObject([{ name: "a", reason: "unknown" }]);
});

test("a skip that names its test is counted too", () => {
  const text = `successes:
---- a stdout ----
!!! SKIPPED the rest of a: the kernel has no ESP !!!
test result: ok. 1 passed; 0 failed; 0 ignored`;
  expect(readCargoResults(text, true)).toMatchObject({ passed: 0, skips: [{ reason: "missing" }] });
});

test.each([
  ["crashes", "test a ... ok", false],
  ["exits before its summary", "test a ... ok", true],
  ["fails after its summary", "test result: ok. 1 passed; 0 failed; 0 ignored", false],
])("a program that %s has failed", (_, text, hasSucceeded) => {
  expect(readCargoResults(text, hasSucceeded).failures).toHaveLength(1);
});
