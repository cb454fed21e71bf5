/** Tests the input that the commands refuse, and the runs that end before a client attaches. */
import { once } from "node:events";
import { type AddressInfo, connect, createServer } from "node:net";
import { PassThrough } from "node:stream";
import { expect, onTestFinished, test } from "vitest";
import { runShoal } from "../../../cli/program.ts";
import { FixtureEngine, type Routes } from "../../../cli/testing/fixture-engine.ts";
import { clientConnectionsMax } from "../model/limits.ts";
import { parsePortPair } from "./forward.ts";

async function openEngine(routes: Routes = {}): Promise<FixtureEngine> {
  const engine = await FixtureEngine.open(routes);
  onTestFinished(() => engine.close());
  return engine;
}

test("a port stands for the same local port, unless another one is given", () => {
  expect(["80", "0:80", "8080:80/tcp"].map(parsePortPair)).toEqual([
    { local: 80, remote: 80 },
    { local: 0, remote: 80 },
    { local: 8080, remote: 80 },
  ]);
});

test.each([
  ["forward db 53/udp", 1, "only TCP"],
  ["forward db 0", 1, "invalid port"],
  ["forward db 70000:80", 1, "invalid port"],
  ["forward db 0.0.0.0:80:80", 1, "always 127.0.0.1"],
  ["exec -it db sh", 1, "not a TTY"],
  ["exec db -it sh", 1, "put the options before"],
  ["run -it db sh", 125, "not a TTY"],
  ["run --stop -d db.0.x", 125, "no other options"],
])("service %s is refused without a request", async (words, code, message) => {
  const engine = await openEngine();
  expect(await engine.run("service", ...words.split(" "))).toMatchObject({
    code,
    err: expect.stringContaining(message),
  });
  expect(engine.requests).toEqual([]);
});

test.each(["run db true", "exec db true", "forward db 0:80"])(
  "service %s says that a daemon of an earlier release must be upgraded",
  async (words) => {
    const engine = await openEngine();
    expect((await engine.run("service", ...words.split(" "))).err).toContain("must be upgraded");
  },
);

test("a local port that is taken is named before the service is woken", async () => {
  const server = createServer().listen(0, "127.0.0.1");
  onTestFinished(() => void server.close());
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  const engine = await openEngine();
  const { err } = await engine.run("service", "forward", "db", "0:81", `${port}:80`);
  expect(err).toContain(`cannot listen on 127.0.0.1:${port}: the port is in use`);
  expect(engine.requests).toEqual([]);
});

test("a connection beyond the limit is closed, and Ctrl-C closes those that wait for a task", async () => {
  const tasks = [{ Name: "db.1.x", ContainerID: "c", Node: "w1", CanForward: true }];
  const engine = await openEngine({
    "GET /shoal/v1/services/db/ready-task": () => ({
      json: { Task: tasks.pop() ?? null, Waiting: "" },
    }),
  });
  const [out, err, interrupt] = [new PassThrough(), new PassThrough(), new AbortController()];
  const terminal = {
    out,
    err,
    input: () => new PassThrough(),
    env: { DOCKER_HOST: engine.host },
    now: Date.now,
  };
  const exited = runShoal(["service", "forward", "db", "0:80"], terminal, interrupt.signal);
  const port = Number(/127.0.0.1:(\d+)/.exec(String(await once(out, "data")))?.[1]);
  const closed = Array.from({ length: clientConnectionsMax + 1 }, () => {
    const client = connect(port, "127.0.0.1").on("error", () => {});
    return new Promise((resolve) => client.resume().once("close", resolve));
  });
  expect(String(await once(err, "data"))).toContain("64 connections are already open");
  interrupt.abort();
  await Promise.all(closed);
  expect(await exited).toBe(0);
});

test("a node of an earlier release is named", async () => {
  const Task = { Name: "db.1.x", ContainerID: "c", Node: "w1", CanForward: false };
  const engine = await openEngine({ "GET /shoal/v1/services/db/ready-task": { json: { Task } } });
  expect(await engine.run("service", "forward", "db", "0:80")).toMatchObject({
    code: 1,
    err: expect.stringContaining("node w1, which runs an earlier release"),
  });
});

test.each([
  ['exec: "x": executable file not found in $PATH', true, 127],
  ['exec: "/etc": permission denied', true, 126],
  ["pulling the image: permission denied", false, 125],
])("a run that ends with %j is removed", async (Message, StartFailed, code) => {
  const engine = await openEngine({
    "POST /shoal/v1/services/db/run": { json: { ID: "x", Name: "db.0.x", Woke: false } },
    "GET /shoal/v1/runs/x": { json: { Phase: "ended", ExitCode: null, Message, StartFailed } },
    "DELETE /shoal/v1/runs/x": { json: undefined },
  });
  for (const flags of [[], ["-d"]]) {
    expect(await engine.run("service", "run", ...flags, "db", "x")).toEqual({
      code,
      out: "",
      err: `task db.0.x has ended: ${Message}\n`,
    });
    expect(engine.requests.at(-1)?.method).toBe("DELETE");
  }
});

test("service run says how to run a service that is behind a profile", async () => {
  const engine = await openEngine({
    "POST /shoal/v1/services/shop_tools/run": {
      status: 404,
      json: { message: "service shop_tools not found" },
    },
  });
  expect(await engine.run("service", "run", "shop_tools")).toMatchObject({
    code: 125,
    err: expect.stringMatching(/service shop_tools not found; .*profile.*deploy: \{replicas: 0\}/),
  });
});
