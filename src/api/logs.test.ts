/**
 * Tests the log stream format that the Docker CLI expects, and the join token routes. Sends
 * requests over a real Unix socket.
 */
import { afterEach, beforeEach, expect, test } from "vitest";
import { ids } from "./testing/fake-state.ts";
import { serve, type TestServer } from "./testing/serve.ts";

let served: TestServer;
beforeEach(async () => {
  served = await serve();
});
afterEach(() => served.close());

test("service logs are framed and prefixed with the timestamp and details", async () => {
  served.state.logLines = [
    {
      taskId: ids.task,
      serviceId: ids.service,
      nodeId: ids.node,
      stream: "stderr",
      time: "2026-11-20T15:00:00.5Z",
      line: Buffer.from("tick\n"),
    },
  ];
  const answer = await served.call(
    "GET",
    "/v1.50/services/web/logs?stderr=1&details=1&timestamps=1&tail=5&since=12.5",
  );
  const line = `2026-11-20T15:00:00.500000000Z com.docker.swarm.node.id=${ids.node},com.docker.swarm.service.id=${ids.service},com.docker.swarm.task.id=${ids.task} tick\n`;
  const length = String.fromCharCode(0, 0, 0, line.length);
  expect(answer.text).toBe(`\u0002\0\0\0${length}${line}`);
  expect(answer.headers.get("content-type")).toBe("application/vnd.docker.multiplexed-stream");
  expect(served.state.calls[0]?.value).toMatchObject({
    tail: 5,
    sinceNs: 12_500_000_000n,
    stdout: false,
    stderr: true,
  });
  const old = await served.call("GET", "/v1.41/services/web/logs?stdout=1");
  expect(old.headers.get("content-type")).toBe("application/vnd.docker.raw-stream");
  const none = await served.call("GET", "/services/web/logs");
  expect(none.json()).toMatchObject({
    message: "Bad parameters: you must choose at least one stream",
  });
});

test("logs of a TTY container are not framed", async () => {
  const [service, task] = [served.state.services[0], served.state.tasks[0]];
  if (service === undefined || task === undefined) throw new Error("no service or task");
  const container = { ...service.spec.task.container, tty: true };
  const spec = { ...service.spec.task, container };
  served.state.services = [{ ...service, spec: { ...service.spec, task: spec } }];
  served.state.tasks = [{ ...task, spec }];
  served.state.logLines = [
    {
      taskId: ids.task,
      serviceId: ids.service,
      nodeId: ids.node,
      stream: "stdout",
      time: "2026-11-20T15:00:00.5Z",
      line: Buffer.from("tick\r\n"),
    },
  ];
  for (const path of [`/services/web/logs`, `/tasks/${ids.task}/logs`]) {
    const answer = await served.call("GET", `/v1.50${path}?stdout=1`);
    expect([path, answer.text]).toEqual([path, "tick\r\n"]);
    expect(answer.headers.get("content-type")).toBe("application/vnd.docker.raw-stream");
  }
});

test("creates a join token with the settings for its nodes, and reveals it only once", async () => {
  const path = "/shoal/v1/swarm/join-tokens";
  const body = { Role: "worker", ExpiresIn: 60e9, Uses: 2, Labels: { a: "b" }, Availability: "" };
  const made = await served.call("POST", `${path}/create`, body);
  expect(made.status).toBe(201);
  expect(made.json()).toMatchObject({ Role: "worker", UsesMax: 2, Token: "SWMTKN-1-a-b" });
  expect(served.state.calls[0]?.value).toMatchObject({
    role: "worker",
    usesMax: 2,
    labels: { a: "b" },
    availability: null,
  });
  const wrong = await served.call("POST", `${path}/create`, { Role: "boss" });
  expect([wrong.status, wrong.json()]).toMatchObject([400, { message: "unknown role boss" }]);
  expect((await served.call("GET", path)).json()).toEqual([]);
  expect((await served.call("DELETE", `${path}/abc`)).status).toBe(200);
});
