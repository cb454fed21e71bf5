/**
 * Checks that Shoal interprets stack files like Docker. Both CLIs deploy the same file to the same
 * engine, and their requests are compared.
 */
import { spawn } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from "vitest";
import { dockerMajorVersion } from "../../../cli/testing/docker-command.ts";
import { FixtureEngine, type Routes } from "../../../cli/testing/fixture-engine.ts";
import { recordedWrites } from "../../../cli/testing/stack-writes.ts";
import { swarmRoutes } from "../../../cli/testing/swarm-fixture.ts";
import { readStack } from "../files/stack-file.ts";

const secret = { ID: "s1", Version: { Index: 5 }, Spec: { Name: "st_key", Labels: {} } };
const config = { ID: "c1", Version: { Index: 6 }, Spec: { Name: "st_conf", Labels: {} } };
const routes: Routes = {
  ...swarmRoutes,
  "GET /services": { json: [] },
  "GET /networks": { json: [] },
  "GET /secrets": { json: [secret] },
  "GET /secrets/st_key": { json: secret },
  "GET /configs": { json: [config] },
  "GET /configs/st_conf": { json: config },
  "POST /secrets/s1/update": { json: undefined },
  "POST /configs/c1/update": { json: undefined },
  "POST /networks/create": { status: 201, json: { Id: "n1", Warning: "" } },
  "POST /services/create": { status: 201, json: { ID: "x1", Warnings: null } },
};

const base = `
version: "3.13"
x-defaults: &defaults
  image: busybox
  stop_grace_period: 3s
services:
  web:
    <<: *defaults
    command: serve --port "80 81" $$HOME \${MISSING:-fallback}
    entrypoint: ["/bin/sh", "-c"]
    ports: ["8088:80", "5000-5001:5000-5001/udp", "443", {target: 90, published: 9090, mode: host}]
    environment: {A: 1, B: null, DOCKER_HOST: null, C: ""}
    networks: {front: {aliases: [www]}, back: null}
    labels: [one=1, two]
    hostname: "h-{{.Task.Slot}}"
    init: true
    tty: true
    stdin_open: true
    read_only: true
    working_dir: /w
    user: "5:6"
    stop_signal: SIGINT
    dns: 1.1.1.1
    dns_search: [a.b]
    extra_hosts: ["db:10.1.1.1"]
    cap_add: [NET_ADMIN]
    cap_drop: [ALL]
    sysctls: {net.core.somaxconn: 1024}
    ulimits: {nproc: 65, nofile: {soft: 10, hard: 20}}
    logging: {driver: json-file, options: {max-size: 1m}}
    healthcheck: {test: "curl x", interval: 1m30s, timeout: 3s, retries: 3, start_period: 2s}
    secrets: [{source: key, target: other, uid: "1", gid: "2", mode: 0400}]
    configs: [{source: conf, target: /etc/conf, mode: 0440}]
    volumes:
      - data:/data
      - /tmp:/host:ro,rslave
      - ./here:/here
      - /anonymous
      - {type: tmpfs, target: /t, tmpfs: {size: 1048576}}
      - {type: volume, source: outside, target: /o, volume: {nocopy: true}}
    deploy:
      replicas: 2
      labels: {x: "y"}
      endpoint_mode: vip
      update_config: {parallelism: 2, delay: 1s, order: start-first, failure_action: rollback, max_failure_ratio: 0.2}
      rollback_config: {parallelism: 0, monitor: 3s}
      resources:
        limits: {cpus: "0.5", memory: 50M, pids: 9}
        reservations: {cpus: "0.25", memory: 10M, generic_resources: [{discrete_resource_spec: {kind: gpu, value: 2}}]}
      restart_policy: {condition: on-failure, delay: 2s, max_attempts: 3, window: 10s}
      placement: {constraints: [node.role==manager], preferences: [{spread: node.labels.z}], max_replicas_per_node: 4}
  agent:
    image: "repo/agent:\${TAG-1}"
    restart: always
    deploy: {mode: global}
  task:
    image: busybox:1
    restart: on-failure:3
    healthcheck: {disable: true}
    deploy: {mode: replicated-job, replicas: 3}
networks:
  front: {attachable: true, labels: {n: m}, driver_opts: {a: b}, ipam: {config: [{subnet: 10.5.0.0/24}]}}
  back: {name: backnet, internal: true}
volumes:
  data: {driver: local, driver_opts: {type: none}, labels: {v: w}}
  outside: {external: true, name: elsewhere}
secrets: {key: {file: ./secret.txt}}
configs: {conf: {file: ./secret.txt, labels: {c: d}}}
`;
const override = `
version: "3.13"
services:
  web:
    environment: [A=2, D=3]
    ports: ["8089:81"]
    deploy: {replicas: 5, labels: {z: "1"}}
  agent:
    hostname: later
`;

const hasDocker = dockerMajorVersion() === 28;

let directory: string;
let engine: FixtureEngine;
beforeAll(() => {
  directory = mkdtempSync(join(tmpdir(), "shoal-stack-"));
  writeFileSync(join(directory, "secret.txt"), "hush");
  writeFileSync(join(directory, "base.yml"), base);
  writeFileSync(join(directory, "override.yml"), override);
});
afterAll(() => rmSync(directory, { recursive: true }));
beforeEach(async () => {
  engine = await FixtureEngine.open(routes);
});
afterEach(() => engine.close());

describe.skipIf(!hasDocker)("compared with Docker CLI 28 (skipped if it is not on PATH)", () => {
  test.each([["base.yml"], ["base.yml", "override.yml"]])("%s %s", async (...names) => {
    const files = names.flatMap((name) => ["-c", join(directory, name)]);
    const env = { PATH: process.env["PATH"] ?? "", DOCKER_HOST: engine.host, HOME: "/nonexistent" };
    const theirs = spawn("docker", ["stack", "deploy", ...files, "st"], {
      env,
      stdio: ["ignore", "ignore", "inherit"],
    });
    expect(await new Promise((resolve) => theirs.once("exit", resolve))).toBe(0);
    const asked = recordedWrites(engine);
    const before = engine.requests.length;
    const ours = await engine.run("stack", "deploy", ...files, "st");
    expect(ours).toMatchObject({ code: 0 });
    expect(recordedWrites(engine, before)).toEqual(asked);
  });
});

test.each([
  [{ services: { a: { bogus: 1 } } }, "services.a Additional property bogus is not allowed"],
  [{ services: { a: { deploy: { x: 1 } } } }, "services.a.deploy Additional property x is not"],
  [{ name: "x" }, "(root) Additional property name is not allowed"],
  [[], "top-level object must be a mapping"],
  [{ services: [1] }, "services must be a mapping"],
  [{ services: { a: { mem_limit: 5 } } }, "mem_limit: Set resource limits using deploy.resources"],
  [
    { services: { a: { command: ["$", "{B:?no b}"].join("") } } },
    'invalid interpolation format for services.a.command: "required variable B is missing a value: no b"',
  ],
  [{ services: { a: { command: "${B" } } }, 'services.a.command: "${B"; you may need to escape'],
])("%j is refused", (document, words) => {
  expect(() => readStack([document], {}, () => [])).toThrow(words);
});

test("depends_on becomes the label that the managers read", async () => {
  const path = join(directory, "order.yml");
  const services = `services:
  web: {image: a, depends_on: {db: {condition: service_healthy}, job: {condition: service_completed_successfully}}}
  db: {image: a}
  job: {image: a, depends_on: [db]}
`;
  writeFileSync(path, services);
  // The fake daemon does not resolve images, and the command must report that.
  expect(await engine.run("stack", "deploy", "-c", path, "st")).toMatchObject({
    code: 0,
    err: expect.stringMatching(/^image a:latest could not be accessed on a registry.*\n$/),
  });
  const labels = engine.requests
    .filter(({ path: asked }) => asked === "/services/create")
    .map(({ body }) => (body as { Labels: Record<string, string> }).Labels["shoal.depends_on"]);
  // A service is created after its dependencies.
  expect(labels).toEqual([
    undefined,
    "db",
    "db:service_healthy,job:service_completed_successfully",
  ]);
});
