import { afterAll, beforeAll, expect, test } from "vitest";
import { FixtureEngine } from "../../../cli/testing/fixture-engine.ts";
import type { LogRecord } from "../model/search.ts";

const line: LogRecord = {
  Type: "line",
  Time: "2026-03-01T14:00:00.000000000Z",
  Stream: "stderr",
  Text: "refused",
  Stack: "shop",
  Service: "web",
  ServiceID: "s1",
  TaskID: "abcdefghijklmnopqrstuvwxy",
  Slot: 2,
  Node: "w1\n",
  NodeID: "n1",
};
const workerText = "This node is not a swarm manager. Worker nodes can't be used";
const end: LogRecord = { Type: "end", Truncated: "" };
const recordsByService: Readonly<Record<string, readonly LogRecord[]>> = {
  web: [line, end],
  db: [line, end],
  partial: [{ Type: "warning", Message: "node w2 is down" }, line, end],
  cut: [line],
};

let engine: FixtureEngine;
beforeAll(async () => {
  engine = await FixtureEngine.open({
    "GET /shoal/v1/logs": (query) => {
      if (query.get("service") === "elsewhere")
        return { status: 503, json: { message: workerText } };
      const records = recordsByService[query.get("service") ?? "web"];
      if (records === undefined) return { status: 404, json: { message: "service not found" } };
      const raw = Buffer.from(records.map((record) => `${JSON.stringify(record)}\n`).join(""));
      return { raw, type: "application/x-ndjson" };
    },
    "DELETE /shoal/v1/logs": (query) => {
      const problems: Readonly<Record<string, object>> = {
        web: { Errors: ["node w2 is down"] },
        wbe: { Unknown: "service wbe not found" },
      };
      const problem = problems[query.get("service") ?? ""] ?? { Containers: 1 };
      return {
        json: { Files: 1, Bytes: 2_000, Containers: 0, Unknown: "", Errors: [], ...problem },
      };
    },
    "GET /services/db": { json: { Spec: { Name: "db" } } },
    "GET /containers/db/json": { json: { Id: "db0123" } },
    "GET /containers/gone/json": { status: 404, json: { message: "No such container: gone" } },
  });
});
afterAll(() => engine.close());

test("a name that is no container's selects a service, also if it begins a container's ID", async () => {
  for (const name of ["web", "db"]) {
    const { out } = await engine.run("logs", name);
    expect(out).toBe("web.2.abcdefghijkl@w1\\n    | refused\n");
  }
  expect((await engine.run("logs", "gone")).err).toContain("No such container: gone");
});

test("the flags become the query, and the time of a limit's advice keeps its nanoseconds", async () => {
  const flags = "--stack shop --grep a|b -i -n 5 --since 2026-03-01T14:00:00.000000012Z -t";
  expect((await engine.run("logs", ...flags.split(" "))).out).toMatch(/^2026-03-01T14\S+ web\.2/);
  expect(engine.requests.at(-1)?.path).toBe(
    "/shoal/v1/logs?stack=shop&grep=a%7Cb&tail=5&since=1772373600.000000012&ignore-case=1",
  );
});

test.each([
  ["logs partial", "WARNING: node w2 is down"],
  ["logs cut", "the daemon has ended the log"],
  ["logs --details web", "applies only to a container"],
  ["logs rm web", "node w2 is down; repeat the command"],
  ["logs elsewhere", "Read the logs of services on a manager."],
  ["logs rm wbe", "WARNING: service wbe not found"],
  ["logs rm running", "1 container still has its log"],
  ["logs gone", "No such container: gone\nNo service has logs under that name"],
  ["logs rm", "specify either services or --stack, or --all"],
  ["logs rm --all web", "specify either services or --stack, or --all"],
  ["logs rm --stack= web", "must not be empty"],
])("shoal %s fails", async (command, message) => {
  const { code, err } = await engine.run(...command.split(" "));
  expect(err).toContain(message);
  expect(code).not.toBe(0);
});

test("logs rm --all only warns of the containers that remain", async () => {
  const { code, err } = await engine.run("logs", "rm", "--all");
  expect([code, err]).toEqual([0, "WARNING: 1 container still has its log\n"]);
});
