/** Verifies the health and readiness checks that a node makes, with real tasks and connections. */
import { afterAll, beforeAll, expect, test } from "vitest";
import { until } from "../lib/command.ts";
import { LoneNode } from "../lib/lone-node.ts";

let node: LoneNode;
beforeAll(async () => {
  node = await LoneNode.create("probes");
  await node.start();
  await node.loadBusybox();
  await node.init();
  await node.docker("network", "create", "-d", "overlay", "--attachable", "back");
});
afterAll(async () => {
  await node?.destroy();
});

const server = "hostname >/www/index.html; exec httpd -f -p 80 -h /www";

function create(name: string, flags: readonly string[], script: string): Promise<string> {
  const common = ["-d", "--no-resolve-image", "--stop-signal", "KILL", "--network", "back"];
  return node.docker(
    "service",
    "create",
    "--name",
    name,
    ...common,
    ...flags,
    "busybox",
    "sh",
    "-c",
    script,
  );
}

function taskWithError(service: string, text: string) {
  return until(`a task of ${service} with the error ${text}`, async () => {
    return (await node.tasks(service)).find(({ Status }) => Status.Err?.includes(text)) ?? null;
  });
}

async function containers(service: string): Promise<string[]> {
  return (await node.docker("ps", "-q", "--filter", `name=${service}.`)).split("\n").sort();
}

test("a task that fails shoal.health is replaced, and its error has the reason", async () => {
  const timing = ["--health-interval", "200ms", "--health-retries", "2", "--read-only"];
  await create("tcp", ["--label", "shoal.health=tcp://:80"], server);
  await create(
    "http",
    [
      ...timing,
      "--mount",
      "type=tmpfs,target=/www,tmpfs-mode=1777",
      "--user",
      "65534",
      "--label",
      "shoal.health=http://localhost/index.html",
    ],
    server,
  );
  await Promise.all([node.converged("tcp", 1), node.converged("http", 1)]);
  const [id = ""] = await containers("http");
  await node.docker("exec", id, "rm", "/www/index.html");
  const { Status } = await taskWithError("http", "unhealthy");
  expect(Status).toMatchObject({
    State: "failed",
    Err: "task: unhealthy container: GET /index.html on port 80: status 404",
  });
  await node.docker("service", "rm", "tcp", "http");
});

test("a task that fails shoal.ready gets no connections, and keeps running", async () => {
  const labels = [
    "--label",
    "shoal.ready=http://:80/ready",
    "--label",
    "shoal.ready.interval=100ms",
  ];
  await create("web", ["--replicas", "2", ...labels], server);
  await until("both tasks to wait for their readiness", async () => {
    const waiting = (await node.tasks("web")).filter(
      ({ Status }) =>
        Status.State === "starting" && Status.Err?.startsWith("not ready: GET /ready"),
    );
    return waiting.length === 2 || null;
  });
  const both = await containers("web");
  const [first = "", second = ""] = both;
  for (const id of both) await node.docker("exec", id, "touch", "/www/ready");
  await node.converged("web", 2);
  const client = await node.docker("run", "-d", "--network", "back", "busybox", "sleep", "1d");
  const untilServedBy = (expected: readonly string[]) =>
    until(`connections to reach only ${expected}`, async () => {
      const text = await node.docker(
        "exec",
        client,
        "sh",
        "-c",
        "for i in 1 2 3 4 5 6 7 8; do wget -qO- web; done",
      );
      return [...new Set(text.split("\n"))].sort().join() === expected.join() || null;
    });
  await untilServedBy(both);

  await node.docker("exec", first, "rm", "/www/ready");
  expect((await taskWithError("web", "status 404")).Status.State).toBe("running");
  await untilServedBy([second]);

  // The checks continue after a restart of the daemon, and leave no process behind.
  await node.stop("KILL");
  await node.start();
  await node.docker("exec", first, "touch", "/www/ready");
  await untilServedBy(both);
  expect(await containers("web")).toEqual(both);
  expect(await node.processes(".*shoal-core probe .*")).toHaveLength(2);
  await node.docker("service", "rm", "web");
  await until(
    "the probes to exit",
    async () => (await node.processes(".*shoal-core probe .*")).length === 0 || null,
  );
});

test.each([
  [["--label", "shoal.health=http://example.com/"], "http://:PORT/PATH"],
  [["--label", "shoal.health=tcp://:80", "--health-cmd", "true"], "remove one of them"],
  [["--label", "shoal.ready=tcp://:80", "--mode", "replicated-job"], "no readiness"],
  [["--label", "shoal.ready.interval=1s"], "it requires shoal.ready"],
])("%j is refused", async (flags, message) => {
  await expect(create("bad", flags, "true")).rejects.toThrow(message);
});
