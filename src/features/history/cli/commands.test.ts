import { afterAll, beforeAll, expect, test } from "vitest";
import { FixtureEngine } from "../../../cli/testing/fixture-engine.ts";

const range = { Since: 1_800_000_000, Until: 1_800_000_120, Warnings: ["Node w1 is missing."] };
const web = {
  Name: "web",
  Stack: "",
  Values: { Replicas: [2, null], P95: [1_500, null] },
  Total: { Replicas: 2 },
};
const path = {
  Service: "web",
  Path: "/\u001b[2J\n",
  Requests: 9,
  Errors: 0,
  P50: 1,
  P95: 2,
  P99: 3,
  TotalMs: 20,
};
const unknownRoute = { status: 404, json: { message: "page not found" } };

let engine: FixtureEngine;
let earlier: FixtureEngine;
beforeAll(async () => {
  engine = await FixtureEngine.open({
    "GET /shoal/v1/metrics/series": (query) => ({
      json: { ...range, Step: 60, Series: query.get("service") === "web" ? [web] : [] },
    }),
    "GET /shoal/v1/metrics/paths": (query) => ({
      json: { ...range, Slowest: query.has("stack") ? [] : [path], Failing: [] },
    }),
    "GET /shoal/v1/metrics/events": { json: { ...range, Events: [] } },
    "GET /shoal/v1/whoami": { json: { Role: "viewer" } },
    "GET /services": { json: [] },
    "GET /services/new": { json: { Spec: {} } },
    "GET /services/wbe": { status: 404, json: { message: "service wbe not found" } },
  });
  earlier = await FixtureEngine.open({
    "GET /shoal/v1/metrics/events": unknownRoute,
    "GET /shoal/v1/metrics/series": unknownRoute,
    "GET /shoal/v1/metrics/paths": unknownRoute,
  });
});
afterAll(() => Promise.all([engine.close(), earlier.close()]));

test.each([
  ["service explain --since 2m web", /T\d\d:\d\d +2 .* 1\.5s +-\n\S+( +-){10}\noverall +2 /],
  ["service explain --since 2m new", /^There are no metrics of new from 2027-/],
  ["top --until 3d", /^There are no metrics from 2027-/],
  ["http paths", /\n\/\\\w+\[2J\\n +web +9 /],
])("%s prints its answer, and each warning once", async (line, expected) => {
  expect(await engine.run(...line.split(" "))).toMatchObject({
    out: expect.stringMatching(expected),
    err: "WARNING: Node w1 is missing.\n",
  });
});

test.each([
  ["service explain --since 1h wbe", "service wbe not found"],
  ["service explain --since 1h -v web", "cannot be combined"],
  ["http paths --stack shpo", "stack shpo not found"],
  ["http paths --format table", 'expected "json"'],
  ["top --since yesterday", "for --since: expected a duration"],
  ["top --since 30", "such as 30m"],
  ["http paths --stack blog new", "not in stack blog"],
  ["top --since 1h web", 'omit "web"'],
])("%s is refused", async (line, message) => {
  expect(await engine.run(...line.split(" "))).toMatchObject({
    out: "",
    err: expect.stringContaining(message),
  });
});

test.each(["top --since 1h", "http paths", "http logs --until 1h", "http logs --stack shop"])(
  "%s names an earlier release, which would ignore it",
  async (line) => {
    expect((await earlier.run(...line.split(" "))).err).toContain("earlier release");
  },
);

test("the events are those of the printed range", async () => {
  await engine.run("service", "explain", "--since", "90s", "web");
  expect(engine.requests.at(-1)?.path).toBe(
    "/shoal/v1/metrics/events?service=web&since=1800000000&until=1800000120",
  );
});
