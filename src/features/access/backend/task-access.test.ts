/** Tests the rights of tasks with the label `shoal.api`, as a manager and the task's node enforce them. */
import { afterAll, beforeAll, beforeEach, describe, expect, test } from "vitest";
import { createApiServer } from "../../../api/server.ts";
import { fakeBackend } from "../../../api/testing/fake-backend.ts";
import { aFakeState } from "../../../api/testing/fake-state.ts";
import { acceptWebSocket } from "../../../io/connections/web-socket.ts";
import { silentLog } from "../../../lib/log.ts";
import { isDirty } from "../../../manager/common/dirty.ts";
import { lookUp } from "../../../manager/common/lookup.ts";
import { featureLevels } from "../../../model/feature-level.ts";
import { aStatus, aTask } from "../../../model/testing/rows.ts";
import { findRequiredFeature } from "../../../scheduler/required-feature.ts";
import { insertRow, removeRow, updateRow } from "../../../store/actions.ts";
import { stackLabel } from "../model/user.ts";
import {
  type AccessFixture,
  aServiceBody,
  containerIds,
  marker,
  openAccessFixture,
} from "./testing/access-fixture.ts";

const backend = fakeBackend(aFakeState());
const routes = createApiServer({ backend, log: silentLog, acceptWebSocket }).routes.list();

let fixture: AccessFixture;
beforeAll(async () => {
  fixture = await openAccessFixture();
});
beforeEach(() => fixture.reset());
afterAll(() => fixture.close());

const getService = () => lookUp(fixture.store.view(), "services", "shop_tool");
const getTask = () => lookUp(fixture.store.view(), "tasks", "tool");

function createService(user: string, access: string, container: object = {}) {
  const body = aServiceBody("shop", "tool");
  return fixture.call(user, "POST", "/services/create", {
    ...body,
    Labels: { [stackLabel]: "shop", "shoal.api": access },
    TaskTemplate: { ...body.TaskTemplate, ContainerSpec: { Image: "busybox", ...container } },
  });
}

/** Creates a service with the label, and its task `tool` on node w1. */
async function startTask(access: string): Promise<void> {
  expect((await createService("root", access)).status).toBe(201);
  const { id: serviceId, spec } = getService();
  const task = { serviceId, serviceName: spec.name, serviceLabels: spec.labels, spec: spec.task };
  const status = aStatus({ state: "running" });
  fixture.proposer.commit([insertRow("tasks", aTask("tool", { ...task, status, nodeId: "w1" }))]);
  fixture.audit.length = 0;
}

function setLabel(access: string): void {
  const service = getService();
  const spec = { ...service.spec, labels: { ...service.spec.labels, "shoal.api": access } };
  const specVersion = fixture.store.view().index + 1;
  fixture.proposer.commit([updateRow("services", service, { spec, specVersion })]);
}

test.each([
  ["tool@w1", "manager"],
  ["tool@local", "node"],
])(
  "discovery as %s may use only the routes of the %s, and reads no marker",
  async (caller, source) => {
    await startTask("discover");
    const references: Record<string, string> = { container: containerIds.blog, node: "w1" };
    const services = [...fixture.store.view().table("services").all()];
    for (const { method, path, resource, discovery } of routes) {
      const name = `${method} ${path}`;
      const url = path.replaceAll(/:\w+|\*/g, references[resource] ?? "blog_a");
      fixture.audit.length = 0;
      const query = "?all=1&verbose=1&status=1&insertDefaults=1&since=0&until=1";
      const reply = await fixture.call(caller, method, url + query);
      const isAllowed = [source, "both"].includes(discovery ?? "");
      expect([name, reply.status]).toEqual([name, isAllowed ? 200 : 403]);
      expect(reply.text).not.toContain(marker);
      expect(fixture.audit).toMatchObject(
        isAllowed ? [] : [{ User: "shoal.api=discover", Via: "task", Result: "denied" }],
      );
    }
    expect([...fixture.store.view().table("services").all()]).toEqual(services);
  },
);

test("discovery sees the services and tasks of all stacks", async () => {
  await startTask("discover");
  expect((await fixture.call("tool@w1", "GET", "/services")).text).toContain("blog_a");
  expect((await fixture.call("tool@w1", "GET", "/tasks")).text).toContain("blogtask");
});

test("a task that acts as a user has exactly the user's rights", async () => {
  await startTask("user:deployer");
  expect((await fixture.call("tool@w1", "DELETE", "/services/blog_a")).status).toBe(404);
  expect((await fixture.call("tool@w1", "GET", "/swarm")).status).toBe(403);
  expect((await fixture.call("tool@w1", "DELETE", "/services/shop_a")).status).toBe(200);
  expect(fixture.audit.map(({ Result }) => Result)).toEqual(["denied", "denied", "allowed"]);
  expect(fixture.audit[2]).toMatchObject({
    User: "deployer",
    Source: expect.stringMatching(/^shop_tool\./),
  });
});

test.each(["tool@w2", "shoptask@w1", "unknown@w1"])("%s is refused", async (caller) => {
  await startTask("user:admin");
  expect((await fixture.call(caller, "GET", "/services")).status).toBe(403);
  expect(fixture.audit).toMatchObject([{ Via: "task", Result: "denied" }]);
});

const removeViewer = () => removeRow("users", lookUp(fixture.store.view(), "users", "viewer"));
test.each<[string, () => unknown]>([
  ["the label changes", () => setLabel("user:admin")],
  ["the user is removed", () => fixture.proposer.commit([removeViewer()])],
  ["the service is removed", () => fixture.proposer.commit([removeRow("services", getService())])],
  [
    "the task is told to stop",
    () => fixture.proposer.commit([updateRow("tasks", getTask(), { desired: "shutdown" })]),
  ],
])("the rights end when %s", async (_name, change) => {
  await startTask("user:viewer");
  expect((await fixture.call("tool@w1", "GET", "/services")).status).toBe(200);
  change();
  expect((await fixture.call("tool@w1", "GET", "/services")).status).toBe(403);
});

test("the task needs a current node, and is replaced when the label changes", async () => {
  await startTask("discover");
  expect(findRequiredFeature(getTask())?.level).toBe(featureLevels.accessControl);
  setLabel("discover");
  expect(isDirty(getTask(), getService(), fixture.store.view())).toBe(false);
  setLabel("user:viewer");
  expect(isDirty(getTask(), getService(), fixture.store.view())).toBe(true);
});

const bind = (Target: string) => ({ Mounts: [{ Type: "bind", Source: "/srv", Target }] });
test.each<[string, string, object, number, string]>([
  ["root", "all", {}, 400, "expected discover or user:NAME"],
  ["root", "user:nobody", {}, 400, "no such user"],
  ["root", "discover", bind("/var/run/docker.sock"), 400, "conflicts with the mount"],
  ["root", "discover", bind("/run/docker.sock"), 400, "conflicts with the mount"],
  ["root", "discover", bind("/var/run/"), 400, "conflicts with the mount"],
  ["root", "discover", bind("/var/run/other"), 201, "ID"],
  ["deployer", "discover", {}, 403, "the grant discover"],
  ["deployer", "user:admin", {}, 403, "the role admin"],
  ["deployer", "user:deployer", {}, 201, "ID"],
])(
  "%s creates a service with shoal.api=%s and %j",
  async (user, access, container, status, text) => {
    const reply = await createService(user, access, container);
    expect(reply).toEqual({ status, text: expect.stringContaining(text) });
  },
);

describe("a task that acts as a user", () => {
  const users = "/shoal/v1/users";
  const post = async (path: string, body?: object) =>
    JSON.parse((await fixture.call("root", "POST", `${users}/${path}`, body)).text || "{}");
  const getStatus = async () => (await fixture.call("tool@w1", "GET", "/services")).status;
  /** Reads the service and writes it back with some changes, as the Docker CLI does. */
  async function update(user: string, changes: object, ForceUpdate = 0): Promise<void> {
    const { Spec, Version } = JSON.parse(
      (await fixture.call("root", "GET", "/services/shop_tool")).text,
    );
    const body = { ...Spec, TaskTemplate: { ...Spec.TaskTemplate, ForceUpdate }, ...changes };
    const path = `/services/shop_tool/update?version=${Version.Index}`;
    expect((await fixture.call(user, "POST", path, body)).status).toBe(200);
  }

  test("loses the rights with a revocation, until the advised command restores them", async () => {
    await startTask("user:viewer");
    const stream = await fixture.open("tool@w1", "GET", "/events");
    const closed = new Promise((resolve) =>
      stream
        .resume()
        .on("error", () => {})
        .once("close", resolve),
    );
    const advice = "shoal service update --force shop_tool";
    expect((await post("viewer/revoke")).Warnings).toEqual([expect.stringContaining(advice)]);
    await closed;
    await update("root", {});
    await update("root", { Mode: { Replicated: { Replicas: 2 } } });
    await update("operator", {}, 1);
    expect(await fixture.call("tool@w1", "GET", "/services")).toEqual({
      status: 403,
      text: expect.stringContaining(advice),
    });
    const { Services } = JSON.parse((await fixture.call("root", "GET", `${users}/viewer`)).text);
    expect(Services).toEqual([{ Name: "shop_tool", HasRights: false }]);
    await update("root", {}, 2);
    expect(await getStatus()).toBe(200);
  });

  test("keeps them until the user's last valid certificate is revoked", async () => {
    await startTask("user:viewer");
    await post("deployer/revoke");
    const viewer = lookUp(fixture.store.view(), "users", "viewer");
    const certificates = viewer.certificates.flatMap((one) => [
      one,
      { ...one, serial: "2", fingerprint: "2" },
    ]);
    fixture.proposer.commit([updateRow("users", viewer, { certificates })]);
    const { Serials, Warnings } = await post("viewer/revoke?serial=2");
    expect([Serials, Warnings]).toEqual([["2"], [expect.stringContaining("keeps the rights")]]);
    expect(await getStatus()).toBe(200);
    await post("viewer/revoke?serial=viewer");
    expect(await getStatus()).toBe(403);
  });

  test("does not inherit the rights of a new user with the same name", async () => {
    await startTask("user:viewer");
    await fixture.call("root", "DELETE", `${users}/viewer`);
    await post("create", { Name: "viewer", Role: "admin" });
    expect(await getStatus()).toBe(403);
    await update("root", {}, 1);
    expect(await getStatus()).toBe(200);
  });
});
