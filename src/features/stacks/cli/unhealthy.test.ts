/** Follows the output of a failed health check to those who may read it. */
import { expect, onTestFinished, test } from "vitest";
import { serve } from "../../../api/testing/serve.ts";
import { runCli } from "../../../cli/testing/fixture-engine.ts";
import { lookUp } from "../../../manager/common/lookup.ts";
import type { Container } from "../../../model/container.ts";
import { updateRow } from "../../../store/actions.ts";
import { describeUnhealthy } from "../../../worker/unhealthy-error.ts";
import { openAccessFixture } from "../../access/backend/testing/access-fixture.ts";
import { ReleaseFixture } from "../backend/testing/release-fixture.ts";
import { writeProject } from "./testing/project-folder.ts";

const output = "/var/run/postgresql:5432 - no response";
const health = { results: [{ exitCode: 2, output: `${output}\n` }] };
const error = describeUnhealthy({ health, healthcheck: null } as unknown as Container);

test("deploy, ps and explain show the exit code and the output of the check", async () => {
  const stack = new ReleaseFixture();
  stack.cluster.plan = { ...stack.cluster.plan, failure: { error, exitCode: 0 } };
  const { services, tasks, stacks, networks, secrets, configs, nodes } = stack.backend;
  const server = await serve(undefined, (backend) => ({
    ...backend,
    services,
    stacks,
    networks,
    secrets,
    configs,
    nodes,
    tasks: { ...tasks, async *logs() {} },
  }));
  onTestFinished(() => server.close());
  const run = async (...words: string[]) => {
    const { out, err } = await runCli(words, { DOCKER_HOST: `unix://${server.socketPath}` });
    return out + err;
  };
  const folder = writeProject({ "compose.yaml": "services: {db: {image: 'db:crash'}}" });
  const deploy = ["stack", "deploy", "--resolve-image=never", "-f", `${folder}/compose.yaml`, "st"];
  const expected = `task: unhealthy container: the health check exited with code 2: ${output}`;
  let isDeploying = true;
  const deployment = run(...deploy).finally(() => {
    isDeploying = false;
  });
  while (isDeploying) {
    await stack.cluster.clock.advance(1_000);
    await new Promise(setImmediate);
  }
  expect(await deployment).toContain(expected);
  await run(...deploy, "--detach", "--atomic=false");
  await stack.cluster.clock.advance(30_000);
  for (const words of ["service ps st_db", "stack ps st", "service explain st_db"]) {
    expect(await run(...words.split(" ")), words).toContain(expected);
  }
  expect(await run("service", "ps", "--format", "{{.Name}}", "st_db")).not.toContain(output);
});

test("a viewer, who may not read logs, does not get the output", async () => {
  const fixture = await openAccessFixture();
  onTestFinished(() => fixture.close());
  const task = lookUp(fixture.store.view(), "tasks", "shoptask");
  const status = { ...task.status, state: "failed", error } as const;
  fixture.proposer.commit([updateRow("tasks", task, { status })]);
  const read = async (user: string) => {
    const env = { DOCKER_HOST: await fixture.listenAs(user) };
    const commands = ["service ps shop_a", "service explain shop_a", "inspect shoptask"];
    return JSON.stringify(await Promise.all(commands.map((one) => runCli(one.split(" "), env))));
  };
  expect(await read("operator")).toContain(output);
  const viewed = await read("viewer");
  expect(viewed).toContain("require the role operator");
  expect(viewed).not.toContain(output);
});
