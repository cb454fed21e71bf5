/** Tests who may set release steps, and who may read their commands and variables. */
import { afterAll, beforeAll, beforeEach, expect, test } from "vitest";
import { createApiServer } from "../../../api/server.ts";
import { fakeBackend } from "../../../api/testing/fake-backend.ts";
import { aFakeState } from "../../../api/testing/fake-state.ts";
import { acceptWebSocket } from "../../../io/connections/web-socket.ts";
import { silentLog } from "../../../lib/log.ts";
import { lookUp } from "../../../manager/common/lookup.ts";
import { shoalLabels } from "../../../model/labels.ts";
import { aStatus, aTask } from "../../../model/testing/rows.ts";
import { insertRow } from "../../../store/actions.ts";
import { stackLabel } from "../model/user.ts";
import { type AccessFixture, aServiceBody, openAccessFixture } from "./testing/access-fixture.ts";

const backend = fakeBackend(aFakeState());
const routes = createApiServer({ backend, log: silentLog, acceptWebSocket }).routes.list();

let fixture: AccessFixture;
beforeAll(async () => {
  fixture = await openAccessFixture();
});
beforeEach(() => fixture.reset());
afterAll(() => fixture.close());

const password = "PASSWORD-91c2";
const steps = JSON.stringify([
  { command: [password], image: "tools:1", user: "root", environment: [`A=${password}`] },
]);
const withSteps = { "shoal.pre_start": steps };
const getService = () => lookUp(fixture.store.view(), "services", "shop_web");

function aBody(labels: object, container: object = {}) {
  const body = aServiceBody("shop", "web");
  return {
    ...body,
    Labels: { [stackLabel]: "shop", ...labels },
    TaskTemplate: { ...body.TaskTemplate, ContainerSpec: { Image: "busybox", ...container } },
  };
}
const create = (user: string, body: object) => fixture.call(user, "POST", "/services/create", body);
const update = (user: string, body: object) =>
  fixture.call(
    user,
    "POST",
    `/services/shop_web/update?version=${getService().meta.version}`,
    body,
  );

test.each([
  ["deployer", 200],
  ["operator", 403],
])("the %s who adds release steps gets status %d", async (user, status) => {
  await create("root", aBody({}));
  expect((await update(user, aBody(withSteps))).status).toBe(status);
  expect(JSON.stringify(fixture.audit)).not.toContain(password);
});

test.each([
  [{}, { Mounts: [{ Type: "bind", Source: "/srv", Target: "/srv" }] }, "grant bind:/srv"],
  [{}, { CapabilityAdd: ["CAP_SYS_ADMIN"] }, "grant capability:SYS_ADMIN"],
  [{ "shoal.api": "user:admin" }, {}, "role admin"],
])("a deployer cannot add a step that would inherit %j %j", async (labels, container, right) => {
  expect((await create("root", aBody(labels, container))).status).toBe(201);
  const reply = await update("deployer", aBody({ ...labels, ...withSteps }, container));
  expect(reply).toMatchObject({ status: 403, text: expect.stringContaining(right) });
});

test.each(shoalLabels.preStart.spellings)(
  "%s is hidden from viewers and discovery",
  async (key) => {
    expect((await create("root", aBody({ [key]: steps, "shoal.api": "discover" }))).status).toBe(
      201,
    );
    const { id: serviceId, spec } = getService();
    const task = { serviceId, serviceName: spec.name, serviceLabels: spec.labels, spec: spec.task };
    const status = aStatus({ state: "running" });
    fixture.proposer.commit([insertRow("tasks", aTask("web", { ...task, status, nodeId: "w1" }))]);
    const references: Record<string, string> = { task: "web", stack: "shop" };
    for (const caller of ["viewer", "web@w1"]) {
      for (const { method, path, resource } of routes) {
        if (method !== "GET") continue;
        const url = path.replaceAll(/:\w+|\*/g, references[resource] ?? "shop_web");
        const { text } = await fixture.call(caller, method, `${url}?since=0&until=1`);
        expect(text, `${caller} ${path}`).not.toContain(password);
      }
    }
    // A filter must not confirm a guess of the value.
    const filters = encodeURIComponent(JSON.stringify({ label: [`${key}=${steps}`] }));
    for (const path of [`/services?filters=${filters}`, `/tasks?filters=${filters}`]) {
      expect(JSON.parse((await fixture.call("operator", "GET", path)).text)).toHaveLength(1);
      expect(JSON.parse((await fixture.call("viewer", "GET", path)).text)).toEqual([]);
    }
  },
);

test("a plan shows the images of the steps, and the rest only on request", async () => {
  await create("root", aBody({}));
  const plan = (query: string) =>
    fixture.call("deployer", "POST", `/shoal/v1/services/shop_web/plan${query}`, aBody(withSteps));
  const { text } = await plan("");
  expect(text).toContain("tools:1");
  expect(text).not.toContain(password);
  expect((await plan("?values=1")).text).toContain(password);
});

test.each([
  [steps.slice(1), "it is not valid JSON"],
  [`[{"command":["a"],"environment":["${password}"]}]`, "step 1 needs a list of strings such as"],
  [`[{"image":"{{${password}}}"}]`, "step 1 needs the name of an image"],
])("the refusal of %s does not quote it", async (value, reason) => {
  const { status, text } = await create("deployer", aBody({ "shoal.pre_start": value }));
  expect([status, text]).toEqual([400, expect.stringContaining(`shoal.pre_start: ${reason}`)]);
  expect(text).not.toContain(password);
});
