/** Checks that the manager decides whether a `depends_on` that the Docker CLI has ignored is a change. */
import { afterAll, beforeAll, beforeEach, expect, onTestFinished, test } from "vitest";
import { FixtureEngine, runCli } from "../../../cli/testing/fixture-engine.ts";
import { swarmRoutes } from "../../../cli/testing/swarm-fixture.ts";
import {
  type AccessFixture,
  openAccessFixture,
} from "../../access/backend/testing/access-fixture.ts";
import { readYaml } from "../files/adapters/yaml.ts";
import { toPlanRequest } from "../files/deploy/deploy-plan.ts";
import { toDesiredStack } from "../files/desired-stack.ts";
import { createStack } from "../files/stack.ts";
import { readStack } from "../files/stack-file.ts";

let fixture: AccessFixture;
beforeAll(async () => {
  fixture = await openAccessFixture();
});
beforeEach(() => fixture.reset());
afterAll(() => fixture.close());

// The fixture runs no controllers, so its services have no tasks.
const file = (keys: string, labels = "") => `services:
  a: {image: busybox, deploy: {replicas: 0, labels: [${labels}]}, ${keys}}
  b: {image: busybox, deploy: {replicas: 0}}`;
const dependsOn = "depends_on: [b]";

function parse(text: string) {
  const { file } = readStack([readYaml(text)], {}, () => []);
  return toDesiredStack("st", createStack("st", { file, path: String }), btoa);
}

/** Creates the objects one by one, and without a label for `depends_on`, as the Docker CLI does. */
async function deployLikeDocker(): Promise<void> {
  const { networks, services } = parse(file(""));
  for (const { body } of networks) await fixture.call("root", "POST", "/networks/create", body);
  for (const body of services) await fixture.call("root", "POST", "/services/create", body);
}

/** Sends the request that the dashboard sends. */
async function planThroughApi(keys: string, labels = "") {
  const stack = parse(file(keys, labels));
  const request = { Networks: stack.networks.map(({ body }) => body), Services: stack.services };
  const path = "/shoal/v1/stacks/st/plan";
  return JSON.parse((await fixture.call("root", "POST", path, toPlanRequest(stack, request))).text);
}

async function shoal(command: string, keys: string, host?: string) {
  const env = { DOCKER_HOST: host ?? (await fixture.listenAs("root")) };
  return await runCli(
    ["stack", command, "--resolve-image=never", "-c", "-", "st"],
    env,
    file(keys),
  );
}

test("the API and the command both find no change after the Docker CLI", async () => {
  await deployLikeDocker();
  const plan = await planThroughApi(dependsOn);
  expect(plan.HasChanges).toBe(false);
  expect(JSON.stringify(plan)).toContain("has ignored depends_on");
  expect(await shoal("plan", dependsOn)).toMatchObject({
    code: 0,
    out: expect.stringContaining("has ignored depends_on"),
  });
});

test("a label that the file sets itself is a change", async () => {
  await deployLikeDocker();
  const plan = await planThroughApi("", "shoal.depends_on=b");
  expect(plan.HasChanges).toBe(true);
});

test("a key that the file has gained since the latest revision is a change", async () => {
  expect((await shoal("deploy", "")).code).toBe(0);
  expect((await planThroughApi(dependsOn)).HasChanges).toBe(true);
});

test("a manager of an earlier release still plans a file with depends_on", async () => {
  const plan = {
    Token: "t",
    HasChanges: true,
    Fits: true,
    Services: [],
    Objects: [],
    Warnings: [],
  };
  const refusal = { message: 'stack deploy: unknown field "ServicesWithDependsOn"' };
  const engine = await FixtureEngine.open({
    ...swarmRoutes,
    "GET /services": { json: [] },
    "GET /networks": { json: [] },
    "POST /shoal/v1/stacks/st/plan": (_query, body) =>
      "ServicesWithDependsOn" in Object(body) ? { status: 400, json: refusal } : { json: plan },
  });
  onTestFinished(() => engine.close());
  expect(await shoal("plan", dependsOn, engine.host)).toMatchObject({ code: 2, err: "" });
});
