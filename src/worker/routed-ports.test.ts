import { expect, test } from "vitest";
import { isWrongPortText } from "../model/status-text.ts";
import { findListenProblem, findWakeProblem } from "./routed-ports.ts";

const at = (host: string, port = 80) => ({ host, port });
const [any, any6, own, loopback] = ["00000000", "0".repeat(32), "0200000A", "0100007F"];
const health = { isHealthy: false, startPeriodMs: 0 };

test.each([
  ["all IPv4 addresses", [at(any)], undefined, undefined],
  ["all IPv6 addresses", [at(any6)], undefined, undefined],
  ["the routed address", [at(own)], undefined, undefined],
  [
    "nothing",
    [at(loopback, 53)],
    "not ready: it does not listen on port 80 of the label shoal.http",
    "not-ready",
  ],
  [
    "another port",
    [at(any, 8080), at(any6, 8080)],
    "not ready: it does not listen on port 80 of the label shoal.http, but on 8080",
    "wrong-port",
  ],
  [
    "localhost",
    [at(loopback), at(`${"0".repeat(24)}01000000`)],
    expect.stringContaining("0.0.0.0"),
    "wrong-port",
  ],
])("a task that listens on %s", (_, listeners, error, kind) => {
  const problem = findListenProblem(listeners, [80], "10.0.0.2", health);
  expect([problem?.error, problem?.reason?.kind]).toEqual([error, kind]);
  // Earlier releases report the same texts without that reason.
  expect(isWrongPortText(problem?.error ?? "")).toBe(kind === "wrong-port");
});

test("every routed port counts", () => {
  expect(findListenProblem([at(any)], [80, 81], "10.0.0.2", health)?.error).toContain("port 81");
});

test.each<[string, number[], string | null]>([
  ["00000000", [], null],
  ["00000000", [80], null],
  ["00000000", [81], "its published port 81"],
  ["0B00007F", [], "any TCP port"],
  ["00000000000000000000000001000000", [], "any TCP port"],
  ["0000000000000000FFFF00000100007F", [80], "its published port 80"],
  ["00000000000000000000000000000000", [80], null],
])("findWakeProblem for port 80 of %s, with the published ports %j", (host, published, problem) => {
  expect(findWakeProblem([{ host, port: 80 }], published, 0)).toEqual(
    problem && expect.stringContaining(problem),
  );
});

test.each<[number[], number, boolean]>([
  [[80, 81], 4_000, true],
  [[80, 81], 5_000, false],
  [[81], 59_000, true],
  [[81], 60_000, false],
])("a task on port 80 with the published ports %j, after %i ms", (published, waitedMs, waits) => {
  const problem = findWakeProblem([{ host: "00000000", port: 80 }], published, waitedMs);
  expect(problem !== null).toBe(waits);
});
