/** A program that reads only the document of `--format json` can repair a deployment. */
import { expect, test } from "vitest";
import { runCli } from "../../../../cli/testing/fixture-engine.ts";
import { openSwarm, type ReleaseSwarm } from "../testing/release-swarm.ts";
import type { ReportJson } from "./json.ts";

interface Service {
  image: string;
  ports?: string[];
  pre_start?: { command: string[] }[];
  [key: string]: unknown;
}

/** What the program may change between two attempts. */
interface Attempt {
  args: readonly string[];
  readonly env: Record<string, string>;
  readonly services: Record<string, Service>;
}

const args = "stack deploy --resolve-image=never --atomic --wait --format json -c - st".split(" ");

async function run(swarm: ReleaseSwarm, { args, env, services }: Attempt, isTTY = false) {
  const file = JSON.stringify({ services, volumes: { data: {} } });
  const { code, out, err } = await runCli(args, { ...swarm.env, ...env }, file, undefined, isTTY);
  return { code, err, report: JSON.parse(out) as ReportJson };
}

/** It reads no message. */
function repair(attempt: Attempt, { Error: error, Stack }: ReportJson): void {
  const { Objects = [], Actions = [] } = error?.Diagnosis ?? {};
  const find = (kind: string) => Objects.find(({ Kind }) => Kind === kind)?.Name ?? "";
  const service = attempt.services[(error?.Service ?? find("service")).slice(`${Stack}_`.length)];
  if (error?.Code === "unconfirmed-loss") attempt.args = Actions[0]?.Command.slice(1) ?? [];
  else if (error?.Code === "missing-variable") attempt.env[find("variable")] = "app:2";
  else if (service === undefined) throw new Error(`no repair for ${JSON.stringify(error)}`);
  else if (error?.Code === "port-in-use") service.ports = [`${Number(find("port")) + 1}:80`];
  else if (error?.Code === "migration-failed") service.pre_start = [{ command: ["migrate"] }];
  else if (error?.Code === "task-failed") service.image = "app:2";
}

test.each<[string, Service, string[], Partial<ReportJson>]>([
  ["unconfirmed-loss", { image: "app:2", volumes: [] }, ["--fail-on-loss"], { Outcome: "failed" }],
  ["missing-variable", { image: "$" + "{IMAGE:?}" }, [], { Outcome: "failed", Revision: null }],
  [
    "port-in-use",
    { image: "app:2", ports: ["8080:80"] },
    [],
    { Outcome: "failed", Revision: null },
  ],
  [
    "migration-failed",
    { image: "app:2", pre_start: [{ command: ["broken"] }] },
    [],
    { Outcome: "rolled-back", Revision: 2 },
  ],
  ["task-failed", { image: "crash:2" }, [], { Outcome: "rolled-back", Revision: 2 }],
])(
  "a program repairs a deployment that ends with %s",
  async (Code, change, flags, expected) => {
    const swarm = await openSwarm();
    const [web, other] = [
      { image: "app:1", volumes: ["data:/data"] },
      { image: "other:1", ports: ["8080:80"] },
    ];
    await swarm.stack.deployAtomically(
      JSON.stringify({ services: { web, other }, volumes: { data: {} } }),
    );
    const attempt = {
      args: [...args, ...flags],
      env: {},
      services: { other, web: { ...web, ...change } },
    };
    const first = await run(swarm, attempt);
    expect(first).toMatchObject({ code: 1, report: { ...expected, Stack: "st", Error: { Code } } });
    expect(swarm.stack.images("st_web")).toEqual(["app:1"]);
    repair(attempt, first.report);
    expect(await run(swarm, attempt)).toMatchObject({
      code: 0,
      report: { Outcome: "deployed", Error: null },
    });
    expect(swarm.stack.images("st_web")).toEqual(["app:2"]);
  },
  30_000,
);

test("a failure has its phase, its task with its output, and commands that work", async () => {
  const swarm = await openSwarm();
  await swarm.stack.deployAtomically("services: {web: {image: 'app:1'}}");
  const services = { web: { image: "app:2", pre_start: [{ command: ["broken", "\x1b[2J"] }] } };
  const { report, err } = await run(swarm, { args, env: {}, services });
  expect(err).toContain("Running release steps\n");
  expect(report.Phases.map(({ Name, HasFailed }) => (HasFailed ? `${Name}!` : Name))).toEqual([
    "check",
    "write",
    "images",
    "steps!",
    "rollback",
  ]);
  expect(report.Error).toMatchObject({ Service: "st_web", Output: ["app:2 broken \x1b[2J"] });
  const actions = report.Error?.Diagnosis.Actions ?? [];
  expect(actions.map(({ Verb }) => Verb)).toContain("stack history");
  expect(err).toContain(`For the full output, run "shoal service logs ${report.Error?.Task?.ID}"`);
  for (const { Command } of actions) {
    expect(await runCli(Command.slice(1), swarm.env)).toMatchObject({ code: 0 });
  }
});

test("a first deployment that fails says why it is not rolled back", async () => {
  const services = { web: { image: "crash:1" } };
  const { report } = await run(await openSwarm(), { args, env: {}, services });
  expect(report).toMatchObject({ Outcome: "failed", Error: { Code: "task-failed" } });
  expect(report.Error?.Message).toContain(
    "it was not rolled back: no earlier version of the stack has run",
  );
});

test("a failed job is a failed migration", async () => {
  const services = {
    web: {
      image: "app:1",
      depends_on: { migrate: { condition: "service_completed_successfully" } },
    },
    migrate: {
      image: "broken:1",
      deploy: { mode: "replicated-job", restart_policy: { condition: "none" } },
    },
  };
  const { report } = await run(await openSwarm(), { args, env: {}, services });
  expect(report.Error).toMatchObject({ Code: "migration-failed", Service: "st_migrate" });
});

test("a deployment and its rollback give their revisions and services", async () => {
  const swarm = await openSwarm();
  await swarm.stack.deployAtomically("services: {web: {image: 'app:1'}}");
  const services = { web: { image: "app:2", cgroup_parent: "other" } };
  expect((await run(swarm, { args, env: {}, services })).report).toMatchObject({
    Revision: 2,
    Services: [{ Name: "st_web", Action: "update", State: "converged", Status: "1 of 1 running" }],
    Warnings: [{ Code: "file-warning", Message: "Ignoring unsupported options: cgroup_parent" }],
  });
  const { out } = await swarm.shoal("rollback", "--format", "json");
  expect(JSON.parse(out)).toMatchObject({ Revision: 3, RollbackTo: 1, Outcome: "detached" });
});

test("a loss that a terminal would ask about is refused", async () => {
  const swarm = await openSwarm();
  await swarm.stack.deployAtomically(
    "{services: {web: {image: 'app:1', volumes: ['data:/data']}}, volumes: {data: {}}}",
  );
  const { report, err } = await run(
    swarm,
    { args, env: {}, services: { web: { image: "app:2" } } },
    true,
  );
  expect(err).not.toContain("Continue?");
  expect(report.Error).toMatchObject({ Code: "unconfirmed-loss", Losses: [{ Kind: "data" }] });
});

test.each([
  ["invalid-file", "failed", { replicas: 2 }, []],
  ["invalid", "failed", {}, ["--detach"]],
  ["wait-timeout", "unknown", { pre_start: [{ command: ["slow"] }] }, ["--timeout", "1s"]],
])("the error %s has the outcome %s", async (Code, Outcome, keys, flags) => {
  const services = { web: { image: "app:1", ...keys } };
  const result = await run(await openSwarm(), { args: [...args, ...flags], env: {}, services });
  expect(result).toMatchObject({ code: 1, report: { Outcome, Error: { Code } } });
});
