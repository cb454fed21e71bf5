/** What `--wait` prints, against the real controllers. */

import { expect, test } from "vitest";
import type { Cli } from "../../../cli/cli.ts";
import { DaemonError } from "../../../cli/client.ts";
import { runCli } from "../../../cli/testing/fixture-engine.ts";
import { failure } from "../../../lib/errors.ts";
import type { ServiceJson } from "../../../specs/engine-types.ts";
import { fetchTasks } from "./stack-state.ts";
import { openSwarm } from "./testing/release-swarm.ts";
import { readPatiently } from "./wait.ts";
import type { Wait } from "./wait-context.ts";

const file = (image: string, step: string) => `services:
  web: {image: '${image}', pre_start: [{command: [${step}]}]}
  worker: {image: '${image}'}`;
const withJob = (image: string) => `services:
  web: {image: '${image}', depends_on: {migrate: {condition: service_completed_successfully}}}
  migrate: {image: '${image}', deploy: {mode: replicated-job, restart_policy: {condition: none}}}`;
const lastLines = /Last output of task \w+ of service st_web:\n {2}app:2 broken\n/;

test.each([true, false])(
  "an atomic deployment shows its phases and its step once, with events: %s",
  async (hasEvents) => {
    const { deploy } = await openSwarm({ hasEvents });
    const { code, out } = await deploy(file("app:1", "migrate"), "--atomic", "--wait");
    expect(code).toBe(0);
    expect(out.split("\n").filter((line) => !/^(Creating|st_\w+:)/.test(line))).toEqual([
      "Pulling images",
      "Running release steps",
      "st_web step 1 | app:1 migrate",
      "Updating services",
      expect.stringMatching(/^Revision 1 is deployed after [\d.]+s$/),
      "Stack st converged",
      "",
    ]);
  },
);

test("an atomic deployment does not announce the phases that have no work", async () => {
  const { deploy } = await openSwarm();
  const { out } = await deploy("services: {web: {image: 'app:1'}}", "--atomic", "--wait");
  expect(out).toMatch(/Pulling images\nUpdating services\n/);
  const again = await deploy("services: {web: {image: 'app:1'}}", "--atomic", "--wait");
  expect(again.out).not.toMatch(/Pulling images|release steps/);
  expect(again.out).toContain("Revision 1 is up to date after");
});

test("an atomic deployment names an unchanged service that is not ready", async () => {
  const { stack, deploy, env } = await openSwarm();
  const withWeb = (image: string) => `services: {web: {image: '${image}'}, db: {image: 'db:1'}}`;
  await stack.deployAtomically(withWeb("app:1"));
  stack.cluster.plan = {
    ...stack.cluster.plan,
    startMs: ({ serviceName }) => (serviceName === "st_db" ? null : 50),
  };
  await stack.kill("st_db");
  const { code, out, err } = await deploy(withWeb("app:2"), "--atomic", "--wait");
  expect([code, stack.images("st_web")]).toEqual([0, ["app:2"]]);
  expect(out).toContain("st_db: 0 of 1 running");
  expect(err).toMatch(
    /service st_db was not changed, and is not ready.*"shoal service explain st_db"/,
  );
  expect(await runCli(["service", "explain", "st_db"], env)).toMatchObject({
    out: expect.stringContaining("st_db"),
    err: "",
  });
});

test("a failed atomic deployment ends with the last lines and the cause, after its return", async () => {
  const { stack, deploy } = await openSwarm();
  await stack.deploy(file("app:1", "migrate"));
  const { code, err } = await deploy(file("app:2", "broken"), "--atomic", "--wait");
  expect(code).toBe(1);
  expect(err).toMatch(lastLines);
  expect(err).toMatch(/exited with code 3; the stack has returned to revision 1\n$/);
});

test("a service that a rollback has removed between two requests has no tasks", async () => {
  const json = () => Promise.reject(new DaemonError(404, "service x not found"));
  const cli = { engine: () => ({ json }), signal: new AbortController().signal } as unknown as Cli;
  expect(await fetchTasks(cli, { ID: "x" } as ServiceJson, "")).toEqual([]);
});

test("a return names the steps that stay, and the revision that it comes from", async () => {
  const { stack, deploy } = await openSwarm();
  await stack.deploy(file("app:1", "migrate"));
  await stack.deployAtomically(file("crash:2", "migrate"));
  const { err } = await deploy(file("crash:3", "migrate"), "--atomic", "--wait");
  expect(err).toContain("The release steps and jobs of st_web that have succeeded are not undone.");
  expect(err).toMatch(/returned to revision 3 \(the same as revision 1\)\n$/);
});

test("after a timeout, the managers continue, and the advised abort succeeds", async () => {
  const { stack, deploy, shoal } = await openSwarm();
  await stack.deploy(file("app:1", "migrate"));
  const { err } = await deploy(file("app:2", "slow"), "--atomic", "--timeout", "1s");
  expect(err).toMatch(/in the phase "steps", and the managers continue.*"shoal stack abort st"/);
  expect(await shoal("abort")).toMatchObject({
    out: expect.stringContaining("steps of st_web are neither undone nor run again"),
    err: expect.stringContaining('keeps running; "shoal service abort st_web" stops it'),
  });
  await stack.cluster.clock.advance(700_000);
  expect([...stack.images("st_web"), ...stack.images("st_worker")]).toEqual(["app:1", "app:1"]);
});

test("a plain deployment names the service that it leaves behind", async () => {
  const { stack, deploy } = await openSwarm();
  await stack.deploy(file("app:1", "migrate"));
  const { code, err } = await deploy(file("app:2", "broken"), "--wait");
  expect(code).toBe(1);
  expect(err).toMatch(lastLines);
  expect(err).toContain(
    'Service st_worker still has the version of the failed revision 2. Run "shoal stack abort st"',
  );
});

test("the abort of a failed migration succeeds although the service has lost its tasks", async () => {
  const { stack, shoal } = await openSwarm();
  await stack.deploy(withJob("app:1"));
  await stack.deploy(withJob("app:broken"));
  // The replacement is still starting when the abort begins.
  stack.cluster.plan = { ...stack.cluster.plan, startMs: () => 64_000 };
  await stack.kill("st_web");
  expect(await shoal("abort", "--wait")).toMatchObject({ code: 0, err: "" });
  expect(stack.images("st_web")).toEqual(["app:1"]);
});

test("a wait outlasts a broken connection, and then says that the deployment continues", async () => {
  let now = 0;
  const cli = { now: () => now, signal: new AbortController().signal };
  const wait = { cli, stack: "st", deadline: 600_000, report: { say() {} } } as unknown as Wait;
  const readUntil = (end: number) =>
    readPatiently(wait, async () => {
      now += 40_000;
      if (now < end) throw failure("unavailable", "error during connect: read ECONNRESET");
      return "state";
    });
  expect(await readUntil(80_000)).toBe("state");
  await expect(readUntil(600_000)).rejects.toThrow(
    /ECONNRESET; the outcome is unknown.*stack history st/,
  );
});

test("the second of two deployments waits for the migration, and each is told about the other", async () => {
  const { stack, deploy } = await openSwarm();
  await stack.deployAtomically(withJob("app:1"));
  const first = deploy(withJob("slow:2"), "--atomic", "--wait", "--message", "first");
  await expect.poll(() => stack.runs, { timeout: 10_000 }).toContain("st_migrate slow:2");
  const second = await deploy(withJob("app:3"), "--atomic", "--message", "second");
  expect(second.err).toContain(
    "revision 2 by root is still being deployed; this deployment replaces it, but first waits for the migration of st_migrate to end",
  );
  expect(await first).toMatchObject({
    code: 1,
    err: expect.stringContaining("has replaced it: revision 3 by root (second)"),
  });
  await stack.cluster.clock.advance(700_000);
  expect(await stack.outcomes()).toEqual(["deployed", "superseded", "deployed"]);
  expect(stack.events).not.toContain("stop st_migrate slow:2");
});

test.each([
  ["job", withJob, "st_migrate"],
  ["step", (image: string) => file(image, "migrate"), "st_web step 1"],
])("a deployment reports that the %s for which it waits has failed", async (_, define, label) => {
  const { stack, deploy, env } = await openSwarm();
  await stack.deployAtomically(define("app:1"));
  await stack.begin(define("slow-broken:2"));
  await stack.cluster.clock.advance(590_000);
  const { code, err } = await deploy(define("app:3"), "--atomic", "--wait", "--quiet");
  expect(code).toBe(0);
  expect(err).toContain(`WARNING: ${label} of an earlier deployment has failed meanwhile: task: `);
  const [, taskId = ""] = /"shoal service logs (\S+)"/.exec(err) ?? [];
  expect((await runCli(["service", "logs", taskId], env)).out).toContain("slow-broken:2");
});

test.each([
  [["--wait"], "is paused"],
  [["--atomic", "--timeout", "3s"], "did not converge within 3 s"],
])("a wait with %s names a user's pause, and the command that ends it", async (flags, verdict) => {
  const { stack, deploy, env } = await openSwarm();
  const withWeb = (image: string) => `services:
  web: {image: '${image}', deploy: {replicas: 2, update_config: {delay: 10m}}}`;
  await stack.deploy(withWeb("app:1"));
  const waiting = deploy(withWeb("app:2"), ...flags);
  await expect.poll(() => stack.events, { timeout: 10_000 }).toContain("start st_web app:2");
  expect(await runCli(["service", "pause", "st_web"], env)).toMatchObject({ code: 0 });
  expect(await waiting).toMatchObject({
    code: 1,
    err: expect.stringMatching(`stack st ${verdict}: .*"shoal service resume st_web"`),
  });
  expect(await runCli(["service", "resume", "st_web"], env)).toMatchObject({ code: 0 });
  await stack.cluster.clock.advance(1_300_000);
  expect(stack.images("st_web")).toEqual(["app:2", "app:2"]);
  expect(await stack.outcomes()).toEqual(["deployed", "deployed"]);
});

test("the advice for a migration that fails after an abort shows its output and runs the job", async () => {
  const { stack, shoal, env } = await openSwarm();
  await stack.deployAtomically(withJob("app:1"));
  await stack.deployAtomically(withJob("slow-broken:2"));
  await shoal("abort");
  await stack.cluster.clock.advance(700_000);
  const explain = async () => (await runCli(["service", "explain", "st_migrate"], env)).out;
  const [logs = [], rerun = []] = [...(await explain()).matchAll(/"shoal ([^"]+)"/g)].map(
    ([, command = ""]) => command.split(" "),
  );
  expect(await runCli(logs, env)).toMatchObject({
    code: 0,
    out: expect.stringContaining("slow-broken:2"),
  });
  expect(await runCli([...rerun, "-d"], env)).toMatchObject({ code: 0 });
  await stack.settle();
  expect(stack.runs).toEqual(["st_migrate app:1", "st_migrate slow-broken:2", "st_migrate app:1"]);
  expect(await explain()).not.toContain("has failed");
});

test.each(["--wait", "--atomic"])(
  "an earlier rollback is no news to a deployment with %s",
  async (flag) => {
    const { stack, deploy, shoal } = await openSwarm();
    for (const image of ["app:1", "app:2"]) await stack.deploy(file(image, "migrate"));
    await shoal("rollback");
    await stack.settle();
    const { code, out, err } = await deploy("services: {web: {image: 'app:3'}}", flag);
    expect([code, /rollback/.test(out + err)]).toEqual([0, false]);
  },
);

test("a deployment that has succeeded names an unchanged service that has failed", async () => {
  const { stack, deploy } = await openSwarm();
  const withWeb = (image: string) => `services:
  web: {image: '${image}'}
  db: {image: 'db:1', deploy: {restart_policy: {condition: none}}}`;
  await stack.deploy(withWeb("app:1"));
  await stack.kill("st_db");
  const { code, err } = await deploy(withWeb("app:2"), "--wait");
  expect([code, await stack.outcomes()]).toEqual([1, ["deployed", "deployed"]]);
  expect(err).toContain("revision 2 is deployed, but has not changed st_db: 0 of 1 running");
});
