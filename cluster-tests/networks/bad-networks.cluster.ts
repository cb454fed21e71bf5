/**
 * Verifies that invalid networks and unsupported API requests are rejected with Docker's status
 * code and message. Sends raw requests to a manager, and compares the API's state before and after.
 */
import { afterAll, beforeAll, expect, test } from "vitest";
import { network, overlay, refuse } from "../lib/bad-requests.ts";
import { until } from "../lib/command.ts";
import { LoneNode } from "../lib/lone-node.ts";

let manager: LoneNode;

beforeAll(async () => {
  manager = await LoneNode.create("badn");
  await manager.start();
  await manager.init();
  await manager.loadBusybox();
});
afterAll(async () => {
  await manager?.destroy();
});

test("rejects networks with invalid names, drivers, subnets or gateways, and overlapping subnets", async () => {
  await manager.docker("network", "create", "-d", "overlay", "--subnet", "10.50.0.0/24", "fifty");
  await manager.docker(
    "service",
    "create",
    "-d",
    "--no-resolve-image",
    "--name",
    "user",
    "--network",
    "fifty",
    "--stop-signal",
    "KILL",
    "busybox",
    "sleep",
    "1d",
  );
  await manager.converged("user", 1);
  await refuse(manager, [
    network("no name", overlay(null, null, ""), 400, "name"),
    network(
      "long name",
      overlay(null, null, "x".repeat(64)),
      400,
      "name must be 63 characters or fewer",
    ),
    network(
      "name taken",
      overlay(null, null, "fifty"),
      409,
      "network with name fifty already exists",
    ),
    network(
      "predefined",
      overlay(null, null, "host"),
      403,
      "operation is not permitted on predefined host network",
    ),
    network(
      "unknown driver",
      { Name: "bad", Driver: "telepathy" },
      404,
      'plugin "telepathy" not found',
    ),
    network(
      "misspelt field",
      { Name: "bad", Driver: "overlay", Atachable: true },
      400,
      'unknown field "Atachable"',
    ),
    network(
      "wrong type",
      { Name: "bad", Driver: "overlay", Attachable: "yes" },
      400,
      "json: cannot unmarshal string into Go struct field CreateRequest.Attachable of type bool",
    ),
    network(
      "option",
      { Name: "bad", Driver: "overlay", Options: { speed: "high" } },
      501,
      "the driver option speed is not supported yet",
    ),
    network(
      "encryption",
      { Name: "bad", Driver: "overlay", Options: { encrypted: "" } },
      501,
      "the driver option encrypted is not supported by any node of this swarm",
    ),
    network("no subnet", overlay("10.1.2/24"), 400, "invalid subnet 10.1.2/24"),
    network("host bits", overlay("10.51.0.7/24"), 400, "it should be 10.51.0.0/24"),
    network("prefix", overlay("10.51.0.0/31"), 400, "its prefix must be from /8 to /29"),
    network("IPv6", overlay("fd00::1/64"), 400, "it should be fd00::/64"),
    network(
      "overlap",
      overlay("10.50.0.128/25"),
      403,
      "Pool overlaps with other one on this address space",
    ),
    network(
      "host route",
      overlay("10.199.0.0/25"),
      403,
      "Pool overlaps with other one on this address space",
    ),
    network(
      "gateway elsewhere",
      overlay("10.51.0.0/24", "10.52.0.1"),
      400,
      "invalid gateway 10.52.0.1",
    ),
    network(
      "gateway is the network",
      overlay("10.51.0.0/24", "10.51.0.0"),
      400,
      "invalid gateway 10.51.0.0",
    ),
    network("no gateway", overlay("10.51.0.0/24", "first"), 400, "invalid gateway first"),
    network("gateway alone", overlay(null, "10.51.0.1"), 400, "invalid network config"),
    ["rm in use", "DELETE", "/networks/fifty", undefined, 400, "is in use by service"],
    ["rm of none", "DELETE", "/networks/nowhere", undefined, 404, "network nowhere not found"],
    [
      "rm predefined",
      "DELETE",
      "/networks/host",
      undefined,
      403,
      "host is a pre-defined network and cannot be removed",
    ],
  ]);
});

test("rejects unsupported API versions, unknown paths and wrong content types", async () => {
  const raw = async (path: string) => await manager.call("GET", path, undefined, { raw: true });
  const future = await raw("/v9.99/nodes");
  expect([future.status, future.message]).toEqual([
    400,
    "client version 9.99 is too new. Maximum supported API version is 1.52",
  ]);
  const past = await raw("/v1.10/nodes");
  expect([past.status, past.message]).toEqual([
    400,
    "client version 1.10 is too old. Minimum supported API version is 1.24, please upgrade your client to a newer version",
  ]);
  expect((await raw("/v1.41/nonsense")).status).toBe(404);
  expect((await manager.call("PUT", "/services/user", {})).status).toBe(404);
  const form = await manager.call("POST", "/services/create", "a=1", {
    headers: { "Content-Type": "application/x-www-form-urlencoded" },
  });
  expect([form.status, form.message.includes("must be 'application/json'")]).toEqual([400, true]);
});

test("a task reports an exhausted subnet, and starts when an address is released", async () => {
  await manager.docker("network", "create", "-d", "overlay", "--subnet", "10.60.0.0/29", "small");
  // Use DNS round robin, because virtual IPs would also consume addresses.
  const where = ["--network", "small", "--endpoint-mode", "dnsrr"];
  const args = ["--no-resolve-image", ...where, "--stop-signal", "KILL", "--replicas"];
  await manager.docker(
    "service",
    "create",
    "-d",
    "--name",
    "first",
    ...args,
    "4",
    "busybox",
    "sleep",
    "1d",
  );
  await manager.converged("first", 4);
  await manager.docker(
    "service",
    "create",
    "-d",
    "--name",
    "second",
    ...args,
    "3",
    "busybox",
    "sleep",
    "1d",
  );
  const waiting = await until("a task to wait for an address", async () => {
    const lines = (await manager.tasks("second"))
      .map(({ Status }) => `${Status.State} ${Status.Err}`)
      .filter((line) => line.includes("no free IP"));
    return lines.length === 2 ? lines : null;
  });
  for (const line of waiting) expect(line).toMatch(/^new .*no free IP in network small/);
  await manager.converged("first", 4);
  await manager.docker("service", "scale", "-d", "first=2");
  await manager.converged("second", 3);
  const addresses = (
    await manager.get<
      {
        Status: { State: string };
        DesiredState: string;
        NetworksAttachments?: { Addresses: string[] }[];
      }[]
    >("/tasks")
  )
    .filter((task) => task.Status.State === "running" && task.DesiredState === "running")
    .flatMap((task) => task.NetworksAttachments?.flatMap((one) => one.Addresses) ?? [])
    .filter((address) => address.startsWith("10.60."));
  expect(addresses.length).toBe(5);
  expect(new Set(addresses).size).toBe(5);
});
