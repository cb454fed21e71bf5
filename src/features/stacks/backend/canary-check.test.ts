/** Checks with the real controllers which job the label shoal.canary.check names inside a stack. */
import { expect, test } from "vitest";
import { testServiceSpec } from "../../../manager/testing/rows.ts";
import type { Task } from "../../../model/task.ts";
import type { UserSpec } from "../../access/model/user.ts";
import { defineStack, noOptions, planOptions, StackFixture } from "./testing/stack-fixture.ts";

const deployer: UserSpec = {
  name: "ci",
  role: "deployer",
  stacks: ["st"],
  shares: [],
  ports: [],
  grants: [],
};
const job = (name: string, image = "pass") =>
  `  ${name}: {image: ${image}, deploy: {mode: replicated-job, restart_policy: {condition: none}}}`;
const file = (image: string, check: string, rest: string) => `services:
  web: {image: ${image}, deploy: {labels: [shoal.canary=1, shoal.canary.check=${check}]}}
${rest}`;

/** Starts a swarm in which jobs complete, except those with the image `fail`. */
function start(user?: UserSpec) {
  const swarm = new StackFixture();
  const { stacks } = user === undefined ? swarm.backend : swarm.addUser(user);
  const end = ({ jobIteration, spec }: Task) => {
    const state = spec.container.image.startsWith("fail") ? "failed" : "complete";
    return jobIteration === undefined ? null : ({ afterMs: 100, state } as const);
  };
  swarm.cluster.plan = { ...swarm.cluster.plan, end };
  return {
    swarm,
    stacks,
    async deploy(text: string) {
      await stacks.deploy(defineStack(text), noOptions);
      await swarm.settle();
    },
    /** Creates the job `smoke` outside the stack, and returns a function that counts its later runs. */
    async createOuterJob() {
      const mode = { kind: "replicated-job", maxConcurrent: 1, totalCompletions: 1 } as const;
      await swarm.backend.services.create(testServiceSpec({ name: "smoke", mode }));
      const first = swarm.service("smoke").job?.iteration ?? 0;
      return () => (swarm.service("smoke").job?.iteration ?? 0) - first;
    },
    status: () => swarm.service("st_web").updateStatus,
  };
}

test.for([
  ["an admin", "smoke", undefined],
  ["an admin", "st_smoke", undefined],
  ["a deployer", "smoke", deployer],
  ["a deployer", "st_smoke", deployer],
] as const)("%s names the job of the stack as %s", async ([, check, user]) => {
  const { deploy, createOuterJob, status, stacks } = start(user);
  const countOuterRuns = await createOuterJob();
  for (const image of ["v1", "v2"]) await deploy(file(image, check, job("smoke")));
  expect([status()?.state, countOuterRuns()]).toEqual(["completed", 0]);
  const plan = await stacks.plan(defineStack(file("v2", check, job("smoke"))), planOptions);
  expect(plan.HasChanges).toBe(false);
});

test.for([
  ["an admin", undefined, "completed", 1],
  ["a deployer", deployer, "updating", 0],
] as const)("only an admin's label reaches a job outside the stack: %s", async (row) => {
  const [, user, state, runs] = row;
  const { deploy, createOuterJob, status } = start(user);
  await deploy(file("v1", "smoke", ""));
  const countOuterRuns = await createOuterJob();
  await deploy(file("v2", "smoke", ""));
  expect([status()?.state, countOuterRuns()]).toEqual([state, runs]);
});

test("a deployer cannot update a service whose check is an admin's job", async () => {
  const { swarm, deploy, createOuterJob } = start(deployer);
  await createOuterJob();
  await swarm.deploy(file("v1", "smoke", ""));
  await expect(deploy(file("v2", "smoke", ""))).rejects.toThrow("not a service of the user's");
});

test("a check job with a short name may fail while there are no canaries", async () => {
  const { deploy, stacks } = start();
  await deploy(file("v1", "smoke", job("smoke", "fail")));
  expect(await stacks.history("st")).toMatchObject([{ Outcome: "deployed" }]);
});
