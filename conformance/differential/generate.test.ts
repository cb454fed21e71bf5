import { spawnSync } from "node:child_process";
import { expect, test } from "vitest";
import { scriptOf } from "./fixtures.ts";
import { generate } from "./generate.ts";
import { commandOf } from "./scenario.ts";

const scenarios = Array.from({ length: 400 }, (_, seed) => generate(seed));
const commands = scenarios.flatMap(({ steps }) =>
  steps.map((step) => commandOf({ ...step, sections: [] })),
);

test("a seed always gives the same scenario, and other seeds give other scenarios", () => {
  expect(generate(7)).toEqual(scenarios[7]);
  expect(new Set(scenarios.map((scenario) => JSON.stringify(scenario))).size).toBeGreaterThan(390);
});

test.each([
  / -v \S+\/app\.conf:/,
  /--volume[ =]\.\//,
  /--mount type=bind,\w+=\/var\/run\/docker\.sock/,
  /^docker cp .*one:\S+\/\. out/,
  /^docker cp (-a|--archive) .* one:/,
  /docker exec -i/,
  /^docker commit/,
  /^docker network connect/,
  /^docker service update/,
  /restart the daemon/,
  /"HostIp":"0\.0\.0\.0"/,
  /APPLICATION_X_TAR/,
  /containers\/create.*Transfer-Encoding: chunked.*"Env":null/,
  /^seq 3 \| sh stream\.sh (?!.*Upgrade)/,
  /services\/create/,
])("400 seeds include %s", (pattern) => {
  expect(commands.some((command) => pattern.test(command))).toBe(true);
});

test("the only host path outside the scratch directory is the node's own socket", () => {
  const sources = /(?:(?:-v|--volume|--device)[ =](?=\S+:)|\b(?:src|source|device)=)(\/[^\s:,]*)/g;
  const absolute = commands.flatMap((command) =>
    [...command.matchAll(sources)].map(([, path]) => path),
  );
  expect(new Set(absolute)).toEqual(new Set(["/var/run/docker.sock"]));
});

test("a privileged container runs nothing but the probe", () => {
  const privileged = scenarios.filter(({ steps }) =>
    steps.some((step) => commandOf(step).includes("--privileged")),
  );
  expect(privileged.length).toBeGreaterThan(0);
  for (const { steps } of privileged) {
    const run = steps.filter(({ head }) => /docker (run|exec|start|create)/.test(head));
    expect(run.map(({ format }) => format)).toEqual(["probe"]);
  }
});

test("printed scenarios are valid shell scripts", () => {
  const input = scenarios.flatMap((scenario) => scriptOf(scenario, "1.41")).join("\n");
  expect(spawnSync("sh", ["-n"], { input, encoding: "utf8" })).toMatchObject({
    status: 0,
    stderr: "",
  });
});
