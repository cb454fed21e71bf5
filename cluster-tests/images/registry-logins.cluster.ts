/** Tests stored registry logins and the outage of a registry, with Debian's docker-registry, one manager and two workers. */

import type { ChildProcess } from "node:child_process";
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, afterEach, beforeAll, expect, onTestFinished, test } from "vitest";
import { TestProject } from "../../src/features/builds/testing/project.ts";
import { programs, run, until } from "../lib/command.ts";
import { setRegistryPassword, startGateway, startRegistry } from "../lib/registry.ts";
import { provide } from "../lib/source-images.ts";
import { busyboxTar, Swarm } from "../lib/swarm.ts";

const swarm = new Swarm("logins", 1, 2);
const [manager = "", , newcomer = ""] = swarm.machines;
/** The registry listens on the host's address in the machines' subnet. */
const host = swarm.subnet.replace("0/24", "254:5917");
const gatewayHost = host.replace(/\d+$/, "5918");
const image = `${host}/team/app:1`;
const path = (name: string) => join(swarm.storage, name);
let registry: ChildProcess | undefined;

const docker = (...args: string[]) => swarm.docker(manager, ...args);
const shoal = (input: string, ...args: string[]) =>
  run(join(programs, "shoal"), args, { env: swarm.dockerEnvironment(manager), input });
const login = (password: string, ...flags: string[]) =>
  shoal(`${password}\n`, "registry", "login", host, "-u", "ci", "--password-stdin", ...flags);
const setPassword = (password: string) => setRegistryPassword(swarm, password);
const createService = (name: string, ...flags: string[]) =>
  swarm.dockerRun(manager, [
    ...["service", "create", "-d", "--name", name, "--stop-grace-period", "0s"],
    ...["--label", "com.docker.stack.namespace=shop", ...flags, image, "sleep", "1d"],
  ]);

beforeAll(async () => {
  await mkdir(path("bin"), { recursive: true });
  // The daemons inherit the PATH of `shoal machine`.
  process.env["PATH"] = `${process.env["PATH"]}:${path("bin")}`;
  await swarm.make(
    ...[host, gatewayHost].flatMap((one) => ["--engine-opt", `insecure-registry=${one}`]),
  );
  await swarm.addresses();
  registry = await startRegistry(swarm, host, "first-password");
  await docker("import", "--change", "VOLUME /data", await busyboxTar(swarm.storage), image);
  await docker("login", "-u", "ci", "-p", "first-password", host);
  await docker("push", image);
  await docker("logout", host);
  await docker("rmi", image);
  await swarm.docker(newcomer, "swarm", "leave");
});
// Each test starts without logins, services or pulled images, and with the first password.
afterEach(async () => {
  await setPassword("first-password");
  for (const scope of [[], ["--stack", "shop"]])
    await shoal("", "registry", "logout", host, ...scope);
  for (const id of (await docker("service", "ls", "-q")).split("\n").filter(Boolean)) {
    await docker("service", "rm", id);
  }
  await until(
    "the manager's containers to be gone",
    async () => (await docker("ps", "-aq")) === "" || null,
  );
  for (const id of (await docker("images", "-aq")).split("\n").filter(Boolean))
    await docker("rmi", "-f", id);
});
afterAll(async () => {
  registry?.kill("SIGKILL");
  await swarm.destroy();
});

test("a node that joins after a password change pulls with the new login, and no task restarts", async () => {
  expect(await login("first-password")).toMatchObject({ code: 0, err: "" });
  const global = ["--mode", "global", "--constraint", "node.role==worker"];
  expect(await createService("app", ...global)).toMatchObject({ code: 0, err: "" });
  const format = "{{.Spec.TaskTemplate.ContainerSpec.Image}}";
  expect(await docker("service", "inspect", "-f", format, "app")).toContain("@sha256:");
  const [original] = await swarm.converged(manager, "app", 1);

  expect((await login("second-password")).err).toContain("could not log in");
  await setPassword("second-password");
  // Nodes fetch images only from managers, so the registry is the only source for the new node.
  expect(await docker("images", "-aq")).toBe("");
  const token = await docker("swarm", "join-token", "-q", "worker");
  await swarm.docker(
    newcomer,
    "swarm",
    "join",
    "--token",
    token,
    await swarm.machine("ip", manager),
  );
  const tasks = await swarm.converged(manager, "app", 2);
  expect(tasks.map(({ Status }) => Status)).toContainEqual(original?.Status);

  const visible = await Promise.all([shoal("", "registry", "ls"), shoal("", "audit")]);
  expect(visible[0].out).toMatch(new RegExp(`${host} +ci `));
  expect(JSON.stringify(visible)).not.toContain("-password");
  const found = await run("grep", ["-rlaE", "(first|second)-password", path("machines")]);
  expect(found.out).toBe("");
});

test("a project gets a volume for the VOLUME of a private image, once the swarm can read it", async () => {
  const file = path("compose.yaml");
  await writeFile(
    file,
    JSON.stringify({ services: { app: { image, command: "true", scale: 0 } } }),
  );
  const { out, err } = await shoal("", "stack", "plan", "-f", file, "shop");
  expect(out + err).toContain(`the configuration of image ${image} could not be read`);
  await login("first-password");
  expect(await shoal("", "stack", "deploy", "-d", "-f", file, "shop")).toMatchObject({ code: 0 });
  expect(await docker("service", "inspect", "shop_app")).toContain("shop_image-volume.app.data-");
  expect(await shoal("", "stack", "rm", "shop")).toMatchObject({ code: 0 });
});

test("a refused login of the stack is followed by the swarm's credential helper", async () => {
  await login("outdated", "--stack", "shop");
  await shoal("", "registry", "login", host, "--program", "test");
  const onManager = ["--constraint", "node.role==manager", "--restart-delay", "200ms"];
  await createService("helped", "--no-resolve-image", ...onManager);
  const error = await until("the task to be rejected", async () => {
    const tasks = await swarm.tasks(manager, "helped");
    return tasks.find(({ Status }) => Status.State === "rejected")?.Status.Err ?? null;
  });
  expect(error).toContain("the registry refused the login of stack shop");
  expect(error).toContain("docker-credential-test is not installed");
  const output = JSON.stringify({ Username: "ci", Secret: "first-password" });
  const script = `#!/bin/sh\n[ "$1 $(cat)" = "get ${host}" ] && echo '${output}'\n`;
  await writeFile(path("bin/docker-credential-test"), script, { mode: 0o755 });
  await swarm.converged(manager, "helped", 1);

  expect((await shoal("", "registry", "logout", host)).code).toBe(0);
  expect((await shoal("", "registry", "logout", host)).err).toContain("the swarm has no login");
  expect((await shoal("", "registry", "ls", "--format", "{{.Stack}}")).out).toBe("shop\n");
});

test("a build on the swarm pulls its base image with the stack's login, and stores no secret", async () => {
  const project = new TestProject({
    Dockerfile: `FROM ${image}\nRUN --mount=type=secret,id=key,env=KEY test -n "$KEY"\n`,
  });
  const secrets = { key: Buffer.from("second-password") };
  const build = (stack: string) =>
    provide({ env: swarm.dockerEnvironment(manager), stack }, project.directory, [
      project.build(`${stack}_web`, { secrets }),
    ]);
  await login("first-password", "--stack", "shop");
  await expect(build("blog")).rejects.toThrow(`pulling the base image ${image}`);
  const [reference] = (await build("shop")).references;
  expect(await docker("run", "--rm", reference ?? "", "echo", "built")).toBe("built");
  const found = await run("grep", ["-rlaE", "(first|second)-password", path("machines")]);
  expect(found.out).toBe("");
});

test("an unchanged deployment replaces no task during an outage of the registry", async () => {
  const gateway = await startGateway(gatewayHost, host, "first-password");
  onTestFinished(gateway.close);
  const tag = `${gatewayHost}/team/app:1`;
  const placement = { constraints: [`node.hostname==${swarm.machines[1]}`] };
  const db = { image: tag, command: "sleep 1d", stop_grace_period: "0s", deploy: { placement } };
  const file = path("stack.yml");
  await writeFile(file, JSON.stringify({ services: { db } }));
  const deploy = ["stack", "deploy", "-d", "-c", file, "shop"];
  const listTasks = async () => (await swarm.tasks(manager, "shop_db")).map(({ ID }) => ID);
  const readImage = () =>
    docker("service", "inspect", "-f", "{{.Spec.TaskTemplate.ContainerSpec.Image}}", "shop_db");
  await shoal("", ...deploy);
  await swarm.converged(manager, "shop_db", 1);
  const before = [await listTasks(), await readImage()];

  gateway.requests.length = 0;
  await shoal("", ...deploy);
  expect(gateway.requests).toEqual([expect.stringMatching(/^HEAD /)]);

  gateway.mode = "down";
  for (const { code, err } of [
    await shoal("", ...deploy),
    await swarm.dockerRun(manager, deploy),
  ]) {
    expect([code, err]).toEqual([0, expect.stringContaining("shop_db keeps its current digest")]);
    expect([await listTasks(), await readImage()]).toEqual(before);
  }
  // The node has the image only under its digest, and only for the stack that has pinned it.
  const create = (stack: string) =>
    docker(
      ...["service", "create", "-d", "--name", `${stack}_new`, "--stop-grace-period", "0s"],
      ...[
        "--label",
        `com.docker.stack.namespace=${stack}`,
        "--constraint",
        ...placement.constraints,
      ],
      ...[tag, "sleep", "1d"],
    );
  await create("shop");
  await swarm.converged(manager, "shop_new", 1);
  await create("blog");
  await until(
    "the other stack's task to be rejected",
    async () =>
      (await swarm.tasks(manager, "blog_new")).find(({ Status }) => Status.State === "rejected") ??
      null,
  );
});

test("a task that meets the limit of pulls advises a login, with which it starts", async () => {
  const gateway = await startGateway(gatewayHost, host, "first-password");
  onTestFinished(gateway.close);
  gateway.mode = "limited";
  const tag = `${gatewayHost}/team/app:2`;
  await docker("import", await busyboxTar(swarm.storage), `${host}/team/app:2`);
  await docker("login", "-u", "ci", "-p", "first-password", host);
  await docker("push", `${host}/team/app:2`);
  await docker("logout", host);
  await docker("rmi", `${host}/team/app:2`);
  const flags = "-d --name limited --restart-delay 200ms --stop-grace-period 0s".split(" ");
  const constraint = ["--constraint", `node.hostname==${swarm.machines[1]}`];
  await docker(
    "service",
    "create",
    "--no-resolve-image",
    ...flags,
    ...constraint,
    tag,
    "sleep",
    "1d",
  );
  const [error = ""] = await until("two tasks to be rejected", async () => {
    const errors = (await swarm.tasks(manager, "limited")).flatMap(
      ({ Status }) => Status.Err ?? [],
    );
    return errors.length > 1 ? errors : null;
  });
  const project = new TestProject({ Dockerfile: `FROM ${tag}\n` });
  const client = { env: swarm.dockerEnvironment(manager), stack: "shop" };
  await expect(provide(client, project.directory, [project.build("shop_limited")])).rejects.toThrow(
    `shoal registry login ${gatewayHost}`,
  );
  const [, advised = ""] = /"shoal (registry login [^"]*)"/.exec(error) ?? [];
  const words = advised.replace("USER", "ci").split(" ");
  expect(await shoal("any\n", ...words)).toMatchObject({ code: 0 });
  onTestFinished(async () => void (await shoal("", "registry", "logout", gatewayHost)));
  await swarm.converged(manager, "limited", 1);
});
