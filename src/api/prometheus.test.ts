/**
 * Tests that Prometheus service discovery finds nodes, services and tasks with all documented
 * labels. Runs Debian's promtool against the API socket, and reports a skip if promtool is missing.
 */
import { execFile, spawnSync } from "node:child_process";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeAll, expect, test } from "vitest";
import { silentLog } from "../lib/log.ts";
import { aNetwork, aTask } from "../model/testing/rows.ts";
import { createApiServer } from "./server.ts";
import { fakeBackend } from "./testing/fake-backend.ts";
import { aFakeState, ids } from "./testing/fake-state.ts";

const hasPromtool = spawnSync("promtool", ["--version"]).status === 0;
if (!hasPromtool) process.stdout.write("SKIPPED: Prometheus' discovery, as there is no promtool\n");

/**
 * The labels from the Prometheus configuration reference, without the `__meta_dockerswarm_` prefix.
 */
const network = [
  ...["network_id", "network_name", "network_label_net", "network_scope"],
  ...["network_ingress", "network_internal"],
];
const node = [
  ...["node_id", "node_hostname", "node_address", "node_availability", "node_label_zone"],
  ...["node_platform_architecture", "node_platform_os", "node_role", "node_status"],
];
const service = ["service_id", "service_name", "service_mode", "service_label_team"];
const documented = {
  nodes: [
    ...node,
    ...["node_engine_version", "node_manager_address", "node_manager_leader"],
    "node_manager_reachability",
  ],
  services: [
    ...[...service, ...network, "service_endpoint_port_name", "service_endpoint_port_publish_mode"],
    ...["service_task_container_hostname", "service_task_container_image"],
    "service_updating_status",
  ],
  tasks: [
    ...[...node, ...service, ...network, "container_label_kind"],
    ...["task_id", "task_container_id", "task_desired_state", "task_slot", "task_state"],
    "task_port_publish_mode",
  ],
} as const;

const world = aFakeState();
const api = createApiServer({
  backend: fakeBackend(world),
  log: silentLog,
  acceptWebSocket: () => {
    throw new Error("nobody asks for one");
  },
});
const server = createServer((request, response) =>
  api.handle(request, response, { kind: "unix-socket" }),
);
let folder = "";

beforeAll(async () => {
  const [web] = world.services;
  const [running] = world.tasks;
  if (web === undefined || running === undefined) throw new Error("the world has a service");
  const port = { name: "http", protocol: "tcp", target: 80, published: 8080 } as const;
  const { container } = running.spec;
  const spec = {
    ...running.spec,
    container: { ...container, hostname: "page", labels: { kind: "page" } },
  };
  world.networks = [
    aNetwork(ids.network, {
      spec: { ...aNetwork("x").spec, name: "front", labels: { net: "front" } },
    }),
  ];
  world.services = [
    {
      ...web,
      spec: { ...web.spec, labels: { team: "shop" }, task: spec },
      endpoint: {
        ports: [{ ...port, mode: "ingress" }],
        virtualAddresses: [{ networkId: ids.network, address: "10.0.1.2", prefixLength: 24 }],
      },
    },
  ];
  const status = { ...running.status, ports: [{ ...port, mode: "host" as const }] };
  world.tasks = [aTask(running.id, { ...running, spec, status })];
  folder = await mkdtemp(join(tmpdir(), "shoal-discovery-"));
  const socket = join(folder, "api.sock");
  await new Promise<void>((resolve) => server.listen(socket, resolve));
  const job = (role: string) =>
    `- job_name: ${role}\n  dockerswarm_sd_configs: [{ host: "unix://${socket}", role: ${role} }]\n`;
  const jobs = Object.keys(documented).map(job).join("");
  await writeFile(join(folder, "prometheus.yml"), `scrape_configs:\n${jobs}`);
});
afterAll(async () => {
  server.closeAllConnections();
  await new Promise((resolve) => server.close(resolve));
  await api.close();
  await rm(folder, { recursive: true, force: true });
});

/**
 * Returns the documented labels that promtool does not discover. promtool always waits for its full
 * timeout.
 */
async function missing(role: string, labels: readonly string[]): Promise<readonly string[]> {
  const { stdout } = await promisify(execFile)("promtool", [
    ...["check", "service-discovery", "--timeout=10s", join(folder, "prometheus.yml"), role],
  ]);
  const found = JSON.parse(stdout) as { discoveredLabels: Record<string, string> }[];
  const all = new Set(found.flatMap(({ discoveredLabels }) => Object.keys(discoveredLabels)));
  return labels.filter((label) => !all.has(`__meta_dockerswarm_${label}`));
}

test.skipIf(!hasPromtool)(
  "discovers nodes, services and tasks with all documented labels",
  async () => {
    const roles = Object.entries(documented);
    expect(await Promise.all(roles.map(([role, labels]) => missing(role, labels)))).toEqual([
      [],
      [],
      [],
    ]);
  },
);
