/** Tests the choice of a task and the life of a run against a real store and access control. */
import { afterAll, beforeAll, beforeEach, describe, expect, test } from "vitest";
import { runCli } from "../../../cli/testing/fixture-engine.ts";
import { lookUp } from "../../../manager/common/lookup.ts";
import { refuseSleepingTask } from "../../../manager/control/container-advice.ts";
import type { Task } from "../../../model/task.ts";
import { exitError } from "../../../model/task-reason.ts";
import { aNode, aStatus, aTask } from "../../../model/testing/rows.ts";
import { insertRow, removeRow, updateRow } from "../../../store/actions.ts";
import {
  type AccessFixture,
  aServiceBody,
  containerIds,
  openAccessFixture,
} from "../../access/backend/testing/access-fixture.ts";
import { liveRunsMax, runLeaseMs } from "../model/limits.ts";

let fixture: AccessFixture;
beforeAll(async () => {
  fixture = await openAccessFixture();
});
beforeEach(() => fixture.reset());
afterAll(() => fixture.close());

const view = () => fixture.store.view();
const getService = (name = "shop_a") => lookUp(view(), "services", name);
const getTask = (id = "shoptask") => lookUp(view(), "tasks", id);
const changeTask = (id: string, fields: Partial<Task>) =>
  fixture.proposer.commit([updateRow("tasks", getTask(id), fields)]);

async function call(user: string, method: string, path: string, body?: object) {
  const { status, text } = await fixture.call(user, method, `/shoal/v1${path}`, body);
  return { status, ...(text === "" ? {} : JSON.parse(text)) };
}
const findReady = (query = "", name = "shop_a") =>
  call("deployer", "GET", `/services/${name}/ready-task${query}`);
const run = (body: object = {}, name = "shop_a", user = "deployer") =>
  call(user, "POST", `/services/${name}/run`, body);

function addTask(id: string, fields: Partial<Task>, name = "shop_a"): void {
  const { id: serviceId, spec } = getService(name);
  const status = aStatus({ state: "running", containerId: id });
  const task = { serviceId, serviceName: name, spec: spec.task, nodeId: "w1", status };
  fixture.proposer.commit([insertRow("tasks", aTask(id, { ...task, ...fields }))]);
}

async function createService(
  container: object,
  more: object = {},
  template: object = {},
): Promise<void> {
  const body = aServiceBody("shop", "b");
  const TaskTemplate = {
    ...body.TaskTemplate,
    ContainerSpec: { Image: "busybox", ...container },
    ...template,
  };
  const reply = await fixture.call("root", "POST", "/services/create", {
    ...body,
    TaskTemplate,
    ...more,
  });
  expect(reply.status, reply.text).toBe(201);
}

function putToSleep(name = "shop_a"): void {
  const service = getService(name);
  const sleep = {
    id: "s",
    phase: "asleep",
    since: fixture.clock.now(),
    specVersion: service.specVersion,
  } as const;
  fixture.proposer.commit([updateRow("services", service, { sleep })]);
}

describe("the choice of a task", () => {
  test("it is the ready task with the lowest slot, unless a slot is named", async () => {
    addTask("second", { slot: 2 });
    expect((await findReady()).Task.ContainerID).toBe(containerIds.shop);
    changeTask("shoptask", { status: { ...getTask().status, isUnready: true } });
    expect((await findReady()).Task.ContainerID).toBe("second");
    expect((await findReady("?slot=1")).Task.ContainerID).toBe(containerIds.shop);
    expect(await findReady("?slot=7")).toMatchObject({ status: 404 });
  });

  test("a task that stops, or whose node is down, is not chosen", async () => {
    fixture.proposer.commit([insertRow("nodes", aNode("w2", { state: "down" }))]);
    changeTask("shoptask", { desired: "shutdown" });
    addTask("lost", { slot: 2, nodeId: "w2" });
    expect(await findReady()).toMatchObject({
      Task: null,
      Waiting: expect.stringContaining("which is down"),
    });
  });

  test("a sleeping service needs a wake, and docker exec names the command that does it", async () => {
    putToSleep();
    expect(await findReady()).toMatchObject({ Task: null, NeedsWake: true });
    expect(() => refuseSleepingTask(view(), "shop_a.1")).toThrow(
      '"shoal service exec shop_a COMMAND"',
    );
  });

  test.each([
    [{ Replicated: { Replicas: 0 } }, "scaled to 0"],
    [{ ReplicatedJob: {} }, "a job"],
  ])(
    "a service with the mode %j is not awaited, and the advised run is accepted",
    async (Mode, cause) => {
      await createService({}, { Mode });
      const { message } = await findReady("", "shop_b");
      expect(message).toContain(cause);
      const [, name] = /"shoal service run (\S+) COMMAND"/.exec(message) ?? [];
      expect(await run({ Cmd: ["true"] }, name)).toMatchObject({ status: 201 });
    },
  );

  test.each([
    ["on-failure", "complete", false],
    ["none", "failed", false],
    ["on-failure", "failed", true],
    ["any", "complete", true],
  ] as const)(
    "with the restart condition %s and a %s task, waiting helps: %s",
    async (Condition, state, isAwaited) => {
      await createService({}, {}, { RestartPolicy: { Condition } });
      addTask("ended", { desired: "shutdown", status: aStatus({ state }) }, "shop_b");
      const { Waiting, message } = await findReady("", "shop_b");
      expect(Waiting ?? message).toContain(isAwaited ? "no task is starting" : "has exited");
      expect(await run({ Cmd: ["true"] }, "shop_b")).toMatchObject({ status: 201 });
    },
  );

  test("a container command that names a service gets advice, but only about the user's own", async () => {
    const inspect = async (name: string) =>
      (await fixture.call("deployer", "GET", `/containers/${name}/json`)).text;
    expect(await inspect("shop_a")).toContain("shoal service exec shop_a");
    expect(await inspect("blog_a")).not.toContain("is a service");
  });
});

describe("a run", () => {
  test("it has the service's settings and the user's, and is no replica", async () => {
    const request = {
      Cmd: ["a", "b"],
      Env: ["A=1"],
      User: "7",
      WorkingDir: "/w",
      AttachStdin: true,
    };
    const { ID, Name } = await run(request);
    expect(Name).toBe(`shop_a.0.${ID}`);
    expect(getTask(ID)).toMatchObject({ desired: "running", oneOff: { kind: "run" } });
    expect(getTask(ID).spec.container).toMatchObject({
      image: "busybox",
      args: ["a", "b"],
      env: ["A=1"],
      user: "7",
      dir: "/w",
      openStdin: true,
      client: { terminalSize: null },
    });
    expect([...view().table("tasks").by("service", getService().id)]).toHaveLength(1);
    expect(fixture.audit).toMatchObject([
      { User: "deployer", Verb: "run", Object: "shop_a", Stack: "shop", Result: "allowed" },
    ]);
  });

  test.each([
    [{}, { command: ["entry"], args: ["serve"] }],
    [{ Cmd: ["x"] }, { command: ["entry"], args: ["x"] }],
    [{ Entrypoint: "sh" }, { command: ["sh"], args: [] }],
    [
      { Entrypoint: "", Cmd: ["x"] },
      { command: [], ignoresEntrypoint: true, args: ["x"] },
    ],
  ])("%j gives the command line %j", async (request, expected) => {
    await createService({ Command: ["entry"], Args: ["serve"] });
    expect(getTask((await run(request, "shop_b")).ID).spec.container).toMatchObject(expected);
  });

  test("its client postpones the deadline, and a detached one has none", async () => {
    const [attached, detached] = [await run(), await run({ Detach: true })];
    await fixture.clock.advance(20_000);
    for (const { ID } of [attached, detached]) await call("deployer", "POST", `/runs/${ID}/renew`);
    expect(getTask(attached.ID).oneOff?.deadline).toBe(fixture.clock.now() + runLeaseMs);
    expect(getTask(detached.ID).oneOff?.deadline).toBeNull();
    expect(getTask(detached.ID).spec.container.client).toBeUndefined();
  });

  test("it wakes its service", async () => {
    putToSleep();
    expect(await run()).toMatchObject({ Woke: true });
    expect(getService().sleep).toBeNull();
  });

  test("a volume with its one writer is explained, and a sleeping writer stays asleep", async () => {
    const VolumeOptions = { Labels: { "shoal.volume.writers": "one" } };
    await createService({
      Mounts: [{ Type: "volume", Source: "shop_data", Target: "/d", VolumeOptions }],
    });
    addTask("writer", {}, "shop_b");
    expect((await run({}, "shop_b")).message).toContain("volume shop_data allows one writer");
    fixture.proposer.commit([removeRow("tasks", getTask("writer"))]);
    putToSleep("shop_b");
    expect(await run({}, "shop_b")).toMatchObject({ status: 201, Woke: false });
    expect((await run({}, "shop_b")).message).toContain("try again when it has exited");
  });

  test("it counts against the quota until it is removed", async () => {
    const env = { DOCKER_HOST: await fixture.listenAs("root") };
    expect(await runCli("quota set shop --tasks 2".split(" "), env)).toMatchObject({ code: 0 });
    const { ID } = await run();
    expect(await run()).toMatchObject({
      status: 403,
      message: expect.stringContaining("would use 3 tasks"),
    });
    await call("deployer", "DELETE", `/runs/${ID}`);
    expect(await run()).toMatchObject({ status: 201 });
  });

  test("at the limit of runs, the advised command makes room", async () => {
    for (let count = 0; count < liveRunsMax; count++) await run({ Detach: true });
    const [, advice = ""] = /"shoal (.*)"/.exec((await run()).message) ?? [];
    const env = { DOCKER_HOST: await fixture.listenAs("deployer") };
    expect(await runCli(advice.split(" "), env)).toMatchObject({ code: 0, err: "" });
    expect(await run()).toMatchObject({ status: 201 });
  });

  test("a lost node ends it without an exit code", async () => {
    const { ID } = await run();
    fixture.proposer.commit([insertRow("nodes", aNode("w2", { state: "down" }))]);
    changeTask(ID, { nodeId: "w2", status: aStatus({ state: "running" }) });
    expect(await call("deployer", "GET", `/runs/${ID}`)).toMatchObject({
      Phase: "ended",
      ExitCode: null,
      Message: expect.stringContaining("outcome of the command is unknown"),
    });
  });

  test("the exit code that a node only assumes after its restart is not passed on", async () => {
    const { ID } = await run();
    const ending = exitError(255, { kind: "ended-with-node" });
    changeTask(ID, {
      nodeId: "w1",
      status: aStatus({ state: "failed", exitCode: 255, ...ending }),
    });
    expect(await call("deployer", "GET", `/runs/${ID}`)).toMatchObject({
      Phase: "ended",
      ExitCode: null,
      StartFailed: false,
    });
  });
});

describe("rights", () => {
  test("only a deployer of the stack works in it", async () => {
    const { ID } = await run({}, "blog_a", "root");
    const own = (await run()).ID;
    const listRequests = (service: string, task: string, container: string) =>
      [
        ["GET", `/services/${service}/ready-task`],
        ["POST", `/services/${service}/run`, {}],
        ["GET", `/runs/${task}`],
        ["POST", `/runs/${task}/renew`],
        ["DELETE", `/runs/${task}`],
        ["POST", `/containers/${container}/signal`],
        ["POST", `/containers/${container}/forward/80`],
      ] as const;
    for (const [method, path, body] of listRequests("blog_a", ID, containerIds.blog)) {
      expect((await call("deployer", method, path, body)).status, path).toBe(404);
    }
    for (const [method, path, body] of listRequests("shop_a", own, containerIds.shop)) {
      expect((await call("operator", method, path, body)).status, path).toBe(403);
    }
  });

  test("a replica can be neither removed nor signaled as a run", async () => {
    expect(await call("deployer", "DELETE", "/runs/shoptask")).toMatchObject({ status: 400 });
    expect(await call("deployer", "POST", `/containers/${containerIds.shop}/signal`)).toMatchObject(
      { status: 400 },
    );
  });

  test("a deployer cannot use settings that it could not deploy", async () => {
    await createService({ Mounts: [{ Type: "bind", Source: "/etc", Target: "/host" }] });
    addTask("bound", {}, "shop_b");
    const refusal = { status: 403, message: expect.stringContaining("bind") };
    expect(await run({}, "shop_b")).toMatchObject(refusal);
    expect(await findReady("", "shop_b")).toMatchObject(refusal);
    expect(await run({}, "shop_b", "root")).toMatchObject({ status: 201 });
  });

  test("a deployer's run is kept off managers, without a change to the service", async () => {
    await createService({}, {}, { Placement: {} });
    putToSleep("shop_b");
    const { spec } = getService("shop_b");
    const { ID } = await run({}, "shop_b");
    expect(getTask(ID).spec.placement?.constraints).toEqual(["node.role==worker"]);
    expect(getService("shop_b").spec).toEqual(spec);
  });
});
