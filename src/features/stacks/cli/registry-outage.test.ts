/** Deploys and updates with both clients while every lookup fails, against the real controllers. */
import { execFile } from "node:child_process";
import { join } from "node:path";
import { promisify } from "node:util";
import { describe, expect, test } from "vitest";
import { dockerMajorVersion } from "../../../cli/testing/docker-command.ts";
import { listStepImages } from "../../../model/service-images.ts";
import { ProjectSwarm } from "./testing/project-swarm.ts";

const hasDocker = dockerMajorVersion() !== 0;
const pin = (tag: string) => `reg.test/${tag}@sha256:${"a".repeat(64)}`;
const kept =
  "image reg.test/db:1 could not be looked up in its registry, so service shop_db keeps its current digest, which may be outdated: ";
const file = (mode: string, db = "") => `
services:
  db: {image: 'reg.test/db:1'${db}}
  web: {image: 'reg.test/web:1', environment: {MODE: ${mode}}}
`;

async function open() {
  const swarm = await ProjectSwarm.open();
  swarm.registry.platforms = [{ os: "linux", architecture: "amd64", variant: "" }];
  const path = join(swarm.directory, "compose.yaml");
  const shoal = async (line: string) => {
    const { code, out, err } = await swarm.run(...line.replace("FILE", path).split(" "));
    expect(code, err).toBe(0);
    return out + err;
  };
  const docker = async (line: string) => {
    const env = { ...swarm.env, PATH: process.env["PATH"], HOME: "/nonexistent" };
    const words = line.replace("FILE", path).split(" ");
    const { stdout, stderr } = await promisify(execFile)("docker", words, { env });
    await swarm.stack.settle();
    return stdout + stderr;
  };
  /** Returns the service's spec and its tasks. */
  const read = (name: string) => ({
    spec: swarm.stack.service(name).spec,
    tasks: swarm.stack
      .liveTasks()
      .flatMap(({ id, serviceName }) => (serviceName === name ? id : [])),
  });
  const imageOf = (name: string) => read(name).spec.task.container.image;
  return { swarm, shoal, docker, read, imageOf };
}

async function deployDuringOutage(client: "shoal" | "docker", line: string, db = "") {
  const { swarm, read, imageOf, [client]: run } = await open();
  swarm.write({ "compose.yaml": file("old", db) });
  await run(line);
  const before = read("shop_db");
  expect(before.tasks).toHaveLength(1);
  expect(before.spec.task.placement?.platforms).toHaveLength(1);
  swarm.registry.isDown = true;
  swarm.write({ "compose.yaml": file("new", db) });
  const output = await run(line);
  expect(read("shop_db")).toEqual(before);
  expect(imageOf("shop_web")).toBe(pin("web:1"));
  expect(read("shop_web").spec.task.container.env).toContain("MODE=new");
  swarm.registry.isDown = false;
  await run(line);
  expect(read("shop_db")).toEqual(before);
  return output;
}

async function updateDuringOutage(client: "shoal" | "docker") {
  const { swarm, read, imageOf, [client]: run } = await open();
  await run("service create -d --name shop_db reg.test/db:1");
  const { tasks } = read("shop_db");
  swarm.registry.isDown = true;
  expect(await run("service update -d --image reg.test/db:1 shop_db")).toContain(kept);
  expect([imageOf("shop_db"), read("shop_db").tasks]).toEqual([pin("db:1"), tasks]);
  // A tag that is sent without a lookup is meant, also just after a failed one.
  await run("service create -d --name other reg.test/db:1");
  await run("service update -d --no-resolve-image --image reg.test/db:1 shop_db");
  expect(imageOf("shop_db")).toBe("reg.test/db:1");
  swarm.registry.isDown = false;
  await run("service update -d --image reg.test/db:1 shop_db");
  swarm.registry.isDown = true;
  expect(await run("service update -d --image reg.test/db:2 shop_db")).not.toContain("keeps");
  expect(imageOf("shop_db")).toBe("reg.test/db:2");
}

test.each([
  ["-c FILE", ""],
  ["--atomic -c FILE", ""],
  ["--resolve-image always -f FILE", ""],
  ["-f FILE", ", pull_policy: always"],
])("stack deploy %s keeps the digests, and deploys the other changes", async (flags, db) => {
  const output = await deployDuringOutage("shoal", `stack deploy -d ${flags} shop`, db);
  expect(output).toContain(kept);
  expect(output).not.toContain("different versions");
});

test("a plan shows no change, and a step and a dependent service stay as they are", async () => {
  const { swarm, shoal, read } = await open();
  swarm.write({
    "compose.yaml": `
services:
  db: {image: 'reg.test/db:1'}
  web:
    image: reg.test/web:1
    depends_on: {db: {condition: service_started, restart: true}}
    pre_start: [{image: 'reg.test/tools:1'}]
`,
  });
  await shoal("stack deploy -d --resolve-image always -f FILE shop");
  const rows = swarm.rows();
  expect(listStepImages(read("shop_web").spec)).toEqual([pin("tools:1")]);
  const plan = await shoal("stack plan --resolve-image always -f FILE shop");
  swarm.registry.isDown = true;
  const during = await shoal("stack plan --resolve-image always -f FILE shop");
  expect(during.replace(/^.*could not be looked up.*\n/gm, "")).toBe(plan);
  expect(await shoal("stack deploy -d --resolve-image always -f FILE shop")).toContain(
    "image reg.test/tools:1 could not be looked up in its registry, so service shop_web keeps",
  );
  expect(swarm.rows()).toEqual(rows);
});

test("each service keeps its own digest, and a new one gets the tag", async () => {
  const { swarm, shoal, imageOf } = await open();
  const deploy = (names: string) => {
    const services = [...names].map((name) => `  ${name}: {image: 'reg.test/db:1'}\n`);
    swarm.write({ "compose.yaml": `services:\n${services.join("")}` });
    return shoal("stack deploy -d -c FILE shop");
  };
  await deploy("ab");
  const other = `reg.test/db:1@sha256:${"b".repeat(64)}`;
  await shoal(`service update -d --image ${other} shop_b`);
  swarm.registry.isDown = true;
  const output = await deploy("abc");
  expect(output).toContain("services shop_a, shop_b keep their current digests");
  expect(output).toContain("nodes may run different versions");
  expect(["shop_a", "shop_b", "shop_c"].map(imageOf)).toEqual([
    pin("db:1"),
    other,
    "reg.test/db:1",
  ]);
});

test("service update keeps the digest of the same tag", () => updateDuringOutage("shoal"));

test("service update keeps the digest of a release step", async () => {
  const { swarm, shoal, read } = await open();
  const steps = 'shoal.pre_start=[{"image":"reg.test/tools:1"}]';
  await shoal(`service create -d --name web --label ${steps} reg.test/web:1`);
  const before = read("web");
  swarm.registry.isDown = true;
  expect(await shoal(`service update -d --label-add ${steps} web`)).toContain("web keeps");
  expect(read("web").spec.labels).toEqual(before.spec.labels);
});

describe.skipIf(!hasDocker)("Docker's client", () => {
  test("stack deploy keeps the digests, and deploys the other changes", async () => {
    expect(await deployDuringOutage("docker", "stack deploy -d -c FILE shop")).toContain(kept);
  });

  test("service update keeps the digest of the same tag", () => updateDuringOutage("docker"));
});
