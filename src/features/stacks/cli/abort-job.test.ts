/** `shoal service abort` of an awaited job, against the real controllers. Each poll takes 20 simulated seconds. */

import { expect, onTestFinished, test } from "vitest";
import { serve } from "../../../api/testing/serve.ts";
import { runCli } from "../../../cli/testing/fixture-engine.ts";
import { ReleaseFixture } from "../backend/testing/release-fixture.ts";

test("the command ends once the job's task has stopped", async () => {
  const stack = new ReleaseFixture();
  const { services, tasks } = stack.backend;
  const list: typeof tasks.list = async (...args) => {
    await stack.cluster.clock.advance(20_000);
    return await tasks.list(...args);
  };
  const server = await serve(undefined, (backend) => ({
    ...backend,
    services,
    tasks: { ...tasks, list },
  }));
  onTestFinished(() => server.close());
  await stack.deploy(`services:
  web: {image: app, deploy: {labels: {shoal.depends_on: "migrate:completed"}}}
  migrate: {image: slow, stop_grace_period: 1m, deploy: {mode: replicated-job}}`);
  stack.cluster.plan = { ...stack.cluster.plan, stopMs: () => 30_000 };
  const env = { DOCKER_HOST: `unix://${server.socketPath}` };
  expect(await runCli(["service", "abort", "st_migrate"], env)).toMatchObject({
    code: 0,
    out: "st_migrate\nthe run is aborted, and none of its tasks runs\n",
  });
  expect(stack.images("st_migrate")).toEqual([]);
  const { code, err } = await runCli(["service", "abort", "st_migrate"], env);
  expect([code, err]).toEqual([1, expect.stringContaining("its run has ended")]);
});
