/** What `shoal stack plan` prints about the changes of a service. */
import { expect, test } from "vitest";
import type { PlanJson } from "../model/stack-plan.ts";
import { ProjectSwarm } from "./testing/project-swarm.ts";

async function open() {
  const swarm = await ProjectSwarm.open();
  const plan = async (text: string, ...flags: string[]) => {
    swarm.write({ "compose.yaml": text });
    const file = `${swarm.directory}/compose.yaml`;
    const { out, err } = await swarm.run("stack", "plan", "-f", file, ...flags);
    expect(out, err).not.toBe("");
    return out;
  };
  return { swarm, plan };
}

const listChanges = (out: string) => out.match(/(?<=^ {4})[-+~] .*/gm);

test("a new service has a few lines, however many variables and tasks it has", async () => {
  const { plan } = await open();
  const variables = Array.from({ length: 30 }, (_, index) => `V${index + 10}=x`).join(", ");
  const file = `services: {web: {image: app:1, environment: [${variables}], deploy: {replicas: 6}}}`;
  expect(await plan(file)).toContain(`+ service shop_web: created
    + image: app:1@sha256:aaaaaaaaaaaa
    + deploy.replicas: 6
    + environment: V10, V11, V12, V13, V14 and 25 more
    create 6 tasks on `);
  expect(await plan(file, "--show-values")).toContain("+ environment.V39: x");
});

test("a change has the key and the units of the Compose file", async () => {
  const { swarm, plan } = await open();
  await swarm.deploy("services: {web: {image: app:1, environment: [FOO=1, BAR=1]}}");
  swarm.write({ "key.txt": "k" });
  const out = await plan(`
services:
  web:
    image: app:2
    environment: [FOO=2]
    volumes: [{type: tmpfs, target: /cache, tmpfs: {size: 64m}}]
    secrets: [key]
    stop_grace_period: 1m
    deploy: {replicas: 2, resources: {limits: {cpus: "0.5", memory: 512M}}}
secrets: {key: {file: key.txt}}`);
  expect(listChanges(out)).toMatchInlineSnapshot(`
    [
      "~ image: app:1@sha256:aaaaaaaaaaaa -> app:2@sha256:aaaaaaaaaaaa",
      "~ deploy.replicas: 1 -> 2",
      "+ deploy.resources.limits.cpus: 0.5",
      "+ deploy.resources.limits.memory: 512M",
      "- environment.BAR: (hidden)",
      "~ environment.FOO: (hidden)",
      "+ secrets[key]: source shop_key",
      "~ stop_grace_period: 10s -> 1m0s",
      "+ volumes[/cache]: tmpfs.size 64M, type tmpfs",
    ]
  `);
});

test("every field of a service has a key", async () => {
  const { swarm, plan } = await open();
  await swarm.deploy("services: {web: {image: app:1}}");
  const file = `
services:
  web:
    image: app:1
    entrypoint: [a]
    command: [b]
    hostname: h
    working_dir: /w
    user: u
    group_add: [g]
    security_opt: [no-new-privileges, "apparmor=unconfined", "seccomp=unconfined"]
    tty: true
    stdin_open: true
    init: true
    read_only: true
    stop_signal: SIGINT
    extra_hosts: ["a.test:192.0.2.1"]
    sysctls: {net.core.somaxconn: 5}
    cap_add: [NET_ADMIN]
    cap_drop: [CHOWN]
    ulimits: {nofile: 100}
    oom_score_adj: 5
    dns: [192.0.2.2]
    dns_search: [b.test]
    dns_opt: ["ndots:2"]
    healthcheck: {test: "true", interval: 1s, timeout: 1s, start_period: 1s, start_interval: 1s, retries: 2}
    logging: {driver: json-file, options: {max-size: 1m}}
    ports: ["8080:80"]
    networks: {default: {aliases: [other]}}
    volumes: ["data:/data:ro,nocopy", "/etc/ssl:/ssl:ro,rslave"]
    deploy:
      resources: {limits: {pids: 9}, reservations: {cpus: "0.1", memory: 8M}}
      restart_policy: {condition: on-failure, delay: 1s, max_attempts: 2, window: 1s}
      placement: {constraints: [node.role==worker], preferences: [{spread: node.labels.a}], max_replicas_per_node: 1}
      update_config: {parallelism: 2, delay: 1s, failure_action: continue, monitor: 1s, max_failure_ratio: 0.5, order: start-first}
volumes: {data: {}}`;
  const { Services } = JSON.parse(await plan(file, "--format", "json")) as PlanJson;
  const keys = Services.flatMap(({ Changes }) => Changes.map(({ Key }) => Key));
  expect(keys.length).toBeGreaterThan(50);
  expect(keys.filter((key) => !/^[^A-Z]+$/.test(key ?? ""))).toEqual([]);
});

test.each([
  `command: ["redis-server --requirepass $PW"]`,
  `entrypoint: "run --token=$PW"`,
  `healthcheck: {test: "redis-cli -a $PW ping"}`,
  `labels: ["traefik.http.middlewares.a.basicauth.users=ana:$PW"]`,
  `deploy: {labels: {token: "$PW"}}`,
  `deploy: {labels: {shoal.ready: "http://:80/ready?token=$PW"}}`,
  `user: "$PW"`,
  `dns_search: ["$PW.test"]`,
])("the old and the new password in {%s} are shown only on request", async (setting) => {
  const { swarm, plan } = await open();
  const file = `services: {web: {image: app:1, ${setting}}}`;
  swarm.write({ ".env": "PW=old-secret" });
  expect(await swarm.deploy(file)).toMatchObject({ code: 0 });
  swarm.write({ ".env": "PW=new-secret" });
  for (const flags of [[], ["--format", "json"]]) {
    const out = await plan(file, ...flags);
    expect(out).toContain("(hidden)");
    expect(out).not.toContain("-secret");
  }
  expect(await plan(file, "--show-values")).toMatch(/old-secret.* -> .*new-secret/);
});

test("the manager hides a command too, because a rollback has no file", async () => {
  const { swarm } = await open();
  for (const password of ["old-secret", "new-secret"]) {
    await swarm.deploy(`services: {web: {image: app:1, command: "run ${password}"}}`);
  }
  const { out } = await swarm.run("stack", "rollback", "--dry-run", "shop");
  expect(listChanges(out)).toEqual(["~ command: (hidden)"]);
});

test("an image and a number stay readable if they are interpolated", async () => {
  const { swarm, plan } = await open();
  const file = `services: {web: {image: "app:$V", deploy: {replicas: $V}}}`;
  swarm.write({ ".env": "V=1" });
  await swarm.deploy(file);
  swarm.write({ ".env": "V=2" });
  expect(listChanges(await plan(file))).toEqual([
    "~ image: app:1@sha256:aaaaaaaaaaaa -> app:2@sha256:aaaaaaaaaaaa",
    "~ deploy.replicas: 1 -> 2",
  ]);
});

test("new Traefik labels draw a warning, unless Traefik runs or Shoal routes the service", async () => {
  const { swarm, plan } = await open();
  const warning = "its traefik.* labels have no effect";
  const file = (other = "", label = "") =>
    `services: {web: {image: app:1, labels: [traefik.enable=true], deploy: {labels: [${label}]}}, ${other}}`;
  expect(await plan(file())).toContain(warning);
  expect(await plan(file("proxy: {image: traefik:3}"))).not.toContain(warning);
  expect(await plan(file("", "shoal.http=shop.test:80"))).not.toContain(warning);
  expect((await swarm.deploy(file())).err).toContain(warning);
  expect((await swarm.deploy(file())).err).not.toContain(warning);
});

test("the line about --env-file says when env_file still reads .env", async () => {
  const { swarm } = await open();
  swarm.write({ ".env": "A=production", "staging.env": "A=staging" });
  const deploy = async (setting: string) => {
    const file = `services: {web: {image: app:1, ${setting}}}`;
    return (await swarm.deploy(file, "--env-file", `${swarm.directory}/staging.env`)).err;
  };
  expect(await deploy("env_file: .env")).toMatch(
    /staging\.env for interpolation only; the key env_file still gives services those of \S*\.env\n/,
  );
  expect(await deploy("env_file: staging.env")).toMatch(/variables of \S*staging\.env\n/);
});
