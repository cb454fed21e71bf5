/**
 * Checks that no command prints control characters from user or node input, except in container
 * logs. The tests use a fixture engine whose text fields contain such characters.
 */
import { afterAll, beforeAll, expect, test } from "vitest";
import { infoText } from "./output/info.ts";
import { FixtureEngine, type Routes } from "./testing/fixture-engine.ts";
import { leaderNode, swarmRoutes, webService } from "./testing/swarm-fixture.ts";

const hostile = "\x1b[31m\x9b\u202e\r\nFORGED";
const freeText = new Set(["Name", "Hostname", "Image", "Err", "Message", "Source"]);

function withHostileText<T>(value: T): T {
  return JSON.parse(JSON.stringify(value), (key, one) =>
    freeText.has(key) && typeof one === "string" ? `${one}${hostile}` : one,
  ) as T;
}

let engine: FixtureEngine;
beforeAll(async () => {
  const routes = Object.entries(swarmRoutes).map(([route, answer]) => [
    route,
    typeof answer === "function"
      ? (query: URLSearchParams, body: unknown) => withHostileText(answer(query, body))
      : withHostileText(answer),
  ]);
  const task = { TaskID: "t", TaskName: "web.1.t", State: "rejected", Reason: hostile };
  engine = await FixtureEngine.open({
    ...(Object.fromEntries(routes) as Routes),
    "GET /shoal/v1/services/web/explain": { json: { Tasks: [task] } },
    "DELETE /services/web": { status: 400, json: { message: `bad ${hostile}` } },
    "GET /containers/c/json": { json: { Id: "c", Config: { Tty: true } } },
    "GET /containers/c/logs": { raw: Buffer.from(hostile), type: "text/plain" },
  });
});
afterAll(() => engine.close());

test.each([
  "service ls",
  "service ls --format {{.Name}}",
  "service ls --format json",
  `service ps --no-trunc ${webService.ID}`,
  "service explain web",
  `service inspect ${webService.ID}`,
  `service inspect --pretty ${webService.ID}`,
  "service rm web",
  "node ls",
  `node inspect --pretty ${leaderNode.ID}`,
  "network ls",
  "stack ps --no-trunc shop",
  "info",
])("shoal %s", async (command) => {
  const { out, err } = await engine.run(...command.split(" "));
  expect(out + err).toContain("FORGED");
  expect(out + err).not.toMatch(/(?![\n\t])\p{Cc}|\u202e|^FORGED/mu);
});

test("a warning keeps its indented lines, but cannot start another line", () => {
  const Warnings = ["WARNING: a\nFORGED\n         The remedy."];
  expect(infoText({ Warnings }, "default")).toContain(
    "WARNING: a\\nFORGED\n         The remedy.\n",
  );
});

test("JSON output still parses to the exact values", async () => {
  const { out } = await engine.run("service", "inspect", webService.ID);
  expect(JSON.parse(out)[0].Spec.Name).toBe(`web${hostile}`);
});

test("container logs and colors in the user's template are printed unescaped", async () => {
  expect((await engine.run("logs", "c")).out).toBe(hostile);
  const { out } = await engine.run("service", "ls", "--format", "\x1b[31m{{.Name}}");
  expect(out).toContain("\x1b[31mweb\\u001b[31m\\u009b\\u202e\\r\\nFORGED\n");
});
