/** Checks that the dry run of a new service applies a user's rights, and reveals nothing of other stacks. */
import { afterAll, beforeAll, beforeEach, expect, test } from "vitest";
import { lookUp } from "../../../manager/common/lookup.ts";
import { insertRow, updateRow } from "../../../store/actions.ts";
import { StackFixture } from "../../stacks/backend/testing/stack-fixture.ts";
import { stackLabel } from "../model/user.ts";
import {
  type AccessFixture,
  aServiceBody,
  openAccessFixture,
  stackPorts,
} from "./testing/access-fixture.ts";

let fixture: AccessFixture;
beforeAll(async () => {
  fixture = await openAccessFixture();
});
beforeEach(() => fixture.reset());
afterAll(() => fixture.close());

const valid = aServiceBody("shop", "new");
const withTask = (fields: object) => ({
  ...valid,
  TaskTemplate: { ...valid.TaskTemplate, ...fields },
});
const dryRun = (user: string, body: object) =>
  fixture.call(user, "POST", "/shoal/v1/placement/trial", body);

test("a deployer's dry run predicts the nodes and changes nothing, and an operator has none", async () => {
  const digest = fixture.store.digest();
  const { status, text } = await dryRun("deployer", valid);
  expect([status, JSON.parse(text)]).toMatchObject([200, { Nodes: [{ Tasks: 1 }], Waiting: [] }]);
  expect(fixture.store.digest()).toBe(digest);
  expect((await dryRun("operator", valid)).status).toBe(403);
});

test("a deployer's dry run keeps the tasks off managers, as the creation does", async () => {
  const body = withTask({ Placement: {} });
  const node = lookUp(fixture.store.view(), "nodes", "w1");
  const manager = { ...node, id: "m1", role: "manager", spec: { ...node.spec, role: "manager" } };
  fixture.proposer.commit([insertRow("nodes", manager as typeof node)]);
  const countNodes = async (user: string) =>
    JSON.parse((await dryRun(user, { ...body, Mode: { Global: {} } })).text).Nodes.length;
  expect([await countNodes("root"), await countNodes("deployer")]).toEqual([2, 1]);
});

test.for([
  ["another stack", aServiceBody("blog", "a")],
  ["no name", { ...valid, Name: "" }],
  ["a port of another stack", aServiceBody("shop", "new", stackPorts.blog)],
  ["a network of another stack", withTask({ Networks: [{ Target: "blog_a" }] })],
  [
    "a bind mount",
    withTask({
      ContainerSpec: { Image: "a", Mounts: [{ Type: "bind", Source: "/srv", Target: "/srv" }] },
    }),
  ],
] as const)("a service with %s is refused as its creation is", async ([, body]) => {
  const reply = await dryRun("deployer", body);
  expect(reply.status).toBeGreaterThanOrEqual(400);
  expect(reply).toEqual(await fixture.call("deployer", "POST", "/services/create", body));
});

test("only an admin sees that a task of another stack would be evicted", async () => {
  const swarm = new StackFixture();
  const reserving =
    "resources: {reservations: {cpus: '4'}}, placement: {constraints: [node.role==worker]}";
  await swarm.deploy(
    `services: {low: {image: a, deploy: {replicas: 3, labels: [shoal.priority=-5], ${reserving}}}}`,
  );
  const { spec } = swarm.service("st_low");
  const created = {
    ...spec,
    name: "shop_new",
    labels: { [stackLabel]: "shop" },
    mode: { kind: "replicated", replicas: 1 },
    task: { ...spec.task, networks: [], container: { ...spec.task.container, labels: {} } },
  } as const;
  const user = lookUp(fixture.store.view(), "users", "deployer").spec;
  const forAdmin = await swarm.backend.placement.tryService(created);
  expect(forAdmin.warnings).toEqual([expect.stringMatching(/^task st_low.\d would be evicted/)]);
  const forDeployer = await swarm.addUser(user).placement.tryService(created);
  expect(forDeployer).toEqual({ ...forAdmin, warnings: [] });
});

test("the reason of a pending task does not name the evicted tasks of another stack", async () => {
  const task = lookUp(fixture.store.view(), "tasks", "shoptask");
  const error = "no suitable node; evicting blog_a.1, shop_a.2, blog_a to make room";
  fixture.proposer.commit([updateRow("tasks", task, { status: { ...task.status, error } })]);
  const { Status } = JSON.parse((await fixture.call("deployer", "GET", "/tasks/shoptask")).text);
  expect(Status.Err).toBe(
    "no suitable node; evicting (another stack's), shop_a.2, (another stack's) to make room",
  );
});
