/**
 * Produces the states for which `shoal import docker` advises a command, and runs that command. Only
 * the long form has the tests that need a swarm.
 */
import { readdirSync, readFileSync } from "node:fs";
import { mkdir, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { hashSync } from "bcryptjs";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { checkout, isLong, must, programs, until } from "../lib/command.ts";
import { DockerHost } from "../lib/docker-hosts.ts";
import { hasDockerd } from "../lib/dockerd.ts";
import { busyboxTar } from "../lib/swarm.ts";

test("each shoal command that a message names exists", async () => {
  const directory = join(checkout, "src/tools/docker-import");
  const sources = readdirSync(directory, { recursive: true, encoding: "utf8" })
    .filter((name) => /(?<!\.test)\.ts$/.test(name))
    .map((name) => readFileSync(join(directory, name), "utf8"));
  const pattern =
    /(?<=["`])shoal (import docker \w+|(node|swarm|volume|network|registry) \w+|(?!import)[a-z]+)/g;
  const commands = new Set(sources.join().match(pattern));
  expect(commands.size).toBeGreaterThan(5);
  for (const command of commands) {
    const help = await must(join(programs, "shoal"), [...command.split(" ").slice(1), "--help"]);
    expect(help).toMatch(new RegExp(`Usage:\\s+${command}\\b`));
  }
});

const skipped = hasDockerd ? "" : " (SKIPPED: dockerd is not installed)";
describe.runIf(isLong && hasDockerd)(`advice in a swarm${skipped}`, defineSwarmTests);

function defineSwarmTests(): void {
  let manager: DockerHost;
  let worker: DockerHost;
  let folder = "";
  const registry = "127.0.0.1:5000";
  const create = "docker service create -q --stop-signal=KILL";
  const printVersion = ["sh", "-c", "echo $VERSION"];
  const onManager = "--constraint=node.role==manager";
  const pass = (command: string) => manager.expectImport(0, command);
  const fail = (command: string) => manager.expectImport(1, command);
  const readImage = (service: string) =>
    manager.node.docker(
      "service",
      "inspect",
      "-f",
      "{{.Spec.TaskTemplate.ContainerSpec.Image}}",
      service,
    );
  const readVersion = async (host: DockerHost, service: string) =>
    host.node.docker(
      "exec",
      await host.node.docker("ps", "-qf", `name=${service}`),
      ...printVersion,
    );
  const build = (host: DockerHost, name: string, version: string) =>
    host.docker("import", "-c", `ENV VERSION=${version}`, join(folder, "root.tar"), name);
  const startRegistry = async () => {
    await manager.shell(
      `docker-registry serve ${folder}/registry.yml >/dev/null 2>&1 & echo $! >/run/registry.pid`,
    );
    await until("the registry", () => manager.shell(`busybox wget -qO- http://${registry}/v2/`));
  };
  const stopRegistry = () => manager.shell("kill -9 $(cat /run/registry.pid)");

  beforeAll(async () => {
    manager = await DockerHost.create("advice-m", 1, null);
    worker = await DockerHost.create("advice-w", 2, manager);
    await Promise.all([manager, worker].map((host) => host.start({ canRename: true })));
    folder = manager.node.folder;
    await must("cp", [await busyboxTar(folder), join(folder, "root.tar")]);
    await build(manager, "localhost/app:1", "local");
    await manager.docker("save", "-o", join(folder, "image.tar"), "localhost/app:1");
    await worker.docker("load", "-i", join(folder, "image.tar"));
    await manager.docker("swarm", "init", "--autolock", "--advertise-addr", manager.node.address);
    const token = await manager.docker("swarm", "join-token", "-q", "worker");
    await worker.docker("swarm", "join", "--token", token, manager.node.address);
    const storage = `storage: {filesystem: {rootdirectory: ${folder}/registry}}`;
    await writeFile(
      join(folder, "registry.yml"),
      `version: 0.1\n${storage}\nhttp: {addr: "${registry}"}\n`,
    );
    await startRegistry();
  });
  afterAll(async () => {
    for (const host of [worker, manager]) await host.node.destroy();
  });

  test("a node leaves another swarm, and both leave one with Docker's data path port", async () => {
    await worker.node.init("--listen-addr", "0.0.0.0:2577");
    await worker.follow(await fail("check"), "shoal swarm leave");
    await manager.node.init("--listen-addr", "0.0.0.0:2577");
    await manager.follow(await fail("prepare"), "shoal swarm leave");
    const output = await manager.follow(await fail("switch --all"), "shoal import docker prepare");
    expect(await manager.follow(output, "shoal swarm update")).toContain("SWMKEY");
    await manager.shell("shoal swarm update --autolock=false");
  });

  test("--sudo starts the agent with sudo", async () => {
    const bin = join(worker.node.folder, "bin");
    await mkdir(bin);
    await writeFile(join(bin, "sudo"), `#!/bin/sh\necho "$*" >${bin}/log; shift; exec "$@"\n`, {
      mode: 0o755,
    });
    await pass(`check --sudo --node advice-w=deploy@${worker.node.address}`);
    expect(await readFile(join(bin, "log"), "utf8")).toBe("-n shoal import docker agent\n");
  });

  test("a service whose image was replaced does not switch until its tasks are", async () => {
    const name = `${registry}/a:1`;
    await build(manager, name, "old");
    await manager.shell(`${create} ${onManager} --no-resolve-image --name=a ${name} sleep 1d`);
    await manager.loseImage(name);
    await build(manager, name, "new");
    await manager.docker("push", name);
    expect(await fail("switch a")).toContain("no longer has the image that its tasks run");
    await manager.follow(await fail("check"), "docker service update");
    await pass("switch a");
    expect(await readVersion(manager, "a.1")).toBe("new");
    expect(await readImage("a")).toContain(
      await manager.shell(`docker inspect -f '{{index .RepoDigests 0}}' ${name} | cut -d@ -f2`),
    );
  });

  test("a service keeps the registry's digest, which works without any copy", async () => {
    const name = `${registry}/multi:1`;
    await build(manager, name, "multi");
    await manager.docker("push", name);
    await manager.shell(`${create} ${onManager} --name=multi ${name} sleep 1d`);
    const pinned = await manager.docker(
      "service",
      "inspect",
      "-f",
      "{{.Spec.TaskTemplate.ContainerSpec.Image}}",
      "multi",
    );
    expect(pinned).toContain("@sha256:");
    await manager.loseImage(name);
    await manager.follow(await fail("check"), "docker pull");
    await stopRegistry();
    expect(await pass("prepare")).toMatch(/service multi: it is pinned to the ID of its image/);
    await startRegistry();
    await pass("switch multi");
    expect(await readImage("multi")).toBe(pinned);
    await manager.node.docker("service", "scale", "multi=0");
    await until("the removal of the image", async () => {
      await manager.node.docker("container", "prune", "-f");
      return await manager.node.docker(
        "rmi",
        "-f",
        await manager.node.docker("inspect", "-f", "{{.Id}}", pinned),
      );
    });
    await manager.node.docker("service", "scale", "multi=1");
    expect(await readVersion(manager, "multi.1")).toBe("multi");
  });

  test("a node that cannot reach the registry gets a pulled image from the manager", async () => {
    await manager.node.docker(
      ..."service update -q --constraint-rm=node.role==manager --constraint-add=node.role==worker a".split(
        " ",
      ),
    );
    expect(await readVersion(worker, "a.1")).toBe("new");
    await manager.follow(await fail("back a"), "shoal import docker back --force");
    await manager.docker("service", "rm", "a");
  });

  test("a private image keeps its digest once the swarm has a login", async () => {
    const host = "127.0.0.1:5001";
    await writeFile(join(folder, "htpasswd"), `deploy:${hashSync("secret", 4)}\n`);
    const auth = `auth: {htpasswd: {realm: test, path: ${folder}/htpasswd}}\n`;
    const settings = await readFile(join(folder, "registry.yml"), "utf8");
    await writeFile(join(folder, "private.yml"), settings.replace(registry, host) + auth);
    for (const each of [manager, worker]) {
      await each.shell(`docker-registry serve ${folder}/private.yml >/dev/null 2>&1 &`);
      await until("the login", () => each.shell(`docker login -u deploy -p secret ${host}`));
    }
    const name = `${host}/private:1`;
    await build(manager, name, "private");
    const digest = /sha256:\w+/.exec(await manager.docker("push", name))?.[0];
    await worker.docker("pull", `${name}@${digest}`);
    await manager.shell(
      `${create} --with-registry-auth --constraint=node.role==worker --name=private ${name} sleep 1d`,
    );
    const login = /"(shoal registry login .*?)"/.exec(await pass("prepare"))?.[1];
    await manager.shell(`echo secret | ${login} -u deploy --password-stdin`);
    await pass("switch private");
    expect(await readImage("private")).toBe(`${name}@${digest}`);
    expect(await readVersion(worker, "private.1")).toBe("private");
    await pass("back private");
    await manager.docker("service", "rm", "private");
  });

  test("a network that Shoal refuses late is an obstacle for its group only", async () => {
    await manager.node.docker(
      ..."network create -d overlay --subnet=10.77.0.0/24 taken".split(" "),
    );
    await manager.shell(`docker network create -d overlay --subnet=10.77.0.0/24 clash &&
      ${create} -d --no-resolve-image --replicas=0 --name=blocked --network=clash localhost/app:1 &&
      ${create} -d --no-resolve-image --replicas=0 --name=free localhost/app:1`);
    expect(await fail("prepare")).toMatch(/Group blocked .*\n.*\n +Obstacle: +network clash: /);
    await pass("switch free");
    await manager.node.docker("network", "rm", "taken");
    await pass("switch blocked");
  });

  test("a stack that was deployed again is stopped in Docker, and goes back with its changes", async () => {
    const file = join(folder, "shop.yml");
    const deploy = async (version: string) => {
      const db = `image: "localhost/app:1", command: [sleep, 1d], stop_signal: SIGKILL, volumes: ["db:/data"], environment: [VERSION=${version}]`;
      const placement =
        "deploy: {endpoint_mode: dnsrr, placement: {constraints: [node.role==manager]}}";
      await writeFile(
        file,
        `version: "3.8"\nservices: {db: {${db}, ${placement}}}\nvolumes: {db: {}}\n`,
      );
      await manager.docker("stack", "deploy", "--resolve-image=never", "-c", file, "shop");
      await until("the task", async () =>
        (await manager.docker("service", "ps", "shop_db")).match(/Running +Running/),
      );
    };
    await deploy("1");
    await pass("switch shop");
    expect(await manager.shell(`shoal stack plan -c ${file} shop 2>&1 || true`)).toMatch(
      /^(?![\s\S]*remove it first)[\s\S]*shop/,
    );
    await deploy("2");
    await manager.follow(await fail("check"), "shoal import docker switch shop");
    await manager.docker(
      ..."run -d --name=backup --stop-signal=KILL -v shop_db:/data localhost/app:1 sleep 1d".split(
        " ",
      ),
    );
    await manager.follow(await fail("switch shop"), "docker stop");
    await manager.docker("rm", "backup");
    await manager.shell(
      `${create} ${onManager} --no-resolve-image --name=dump --mount=src=shop_db,dst=/data localhost/app:1 sleep 1d`,
    );
    await manager.follow(await fail("check"), "docker service rm");
    await until("the end of the task", () => pass("check"));
    await pass("back shop");
    expect(
      await manager.shell("docker exec $(docker ps -qf name=shop_db) sh -c 'echo $VERSION'"),
    ).toBe("2");
  });

  test("a Compose project that was created again stays one group", async () => {
    const up = async (version: string) => {
      const wiki = `image: "localhost/app:1", command: [sleep, 1d], stop_signal: SIGKILL, restart: always, volumes: ["pages:/data"], environment: [VERSION=${version}]`;
      await writeFile(
        join(folder, "wiki.yml"),
        `version: "3.8"\nservices: {wiki: {${wiki}}}\nvolumes: {pages: {}}\n`,
      );
      // Compose 1 cannot replace a container in one step on Docker 29.
      const compose = `docker-compose -p wiki -f ${folder}/wiki.yml`;
      await manager.shell(`${compose} rm --stop --force && ${compose} up -d`);
    };
    await up("1");
    await pass("switch wiki");
    await up("2");
    const output = await fail("check");
    expect(output.match(/^Group wiki.*/gm)).toEqual(["Group wiki (in Shoal and in Docker)"]);
    await manager.follow(output, "shoal import docker switch wiki");
    await pass("check");
    await manager.node.docker("stop", "wiki_wiki_1");
    await up("3");
    await manager.follow(await fail("check"), "shoal import docker back --force");
    expect(await manager.docker("exec", "wiki_wiki_1", ...printVersion)).toBe("3");
    await manager.docker("rm", "-f", "wiki_wiki_1");
  });

  test("back waits for a task that a killed switch has begun to stop", async () => {
    const script =
      "echo start >>/data/log; trap 'sleep 6; echo stop >>/data/log; exit' TERM; sleep 1d & wait";
    await manager.docker(
      ...`service create -q --no-resolve-image ${onManager} --name=slow --mount=src=slow,dst=/data localhost/app:1 sh -c`.split(
        " ",
      ),
      script,
    );
    await pass("prepare");
    await manager.import(["switch", "slow"], (line, kill) => {
      if (line.startsWith("Waiting for every")) kill();
    });
    await pass("back slow");
    const readLog = () => readFile(join(manager.dockerRoot, "volumes/slow/_data/log"), "utf8");
    await expect.poll(readLog, { timeout: 30_000 }).toContain("stop");
    expect(await readLog()).toBe("start\nstop\nstart\n");
    await manager.docker("service", "rm", "slow");
  });

  test("the watchdog takes a group back that a killed switch has left stopped", async () => {
    await manager.import(["switch", "shop", "--timeout=20s"], (line, kill) => {
      if (line.startsWith("Stopping")) void worker.node.signal("STOP");
      if (line.startsWith("Waiting for every")) kill();
    });
    await worker.node.signal("CONT");
    const readLog = () => readFile(join(manager.stateDirectory, "watchdog.log"), "utf8");
    await expect.poll(readLog, { timeout: 90_000 }).toContain("Group shop is back in Docker");
    expect(await manager.docker("ps", "-qf", "name=shop_db")).not.toBe("");
  });

  test("a frozen shoald does not keep the group stopped when it goes back", async () => {
    await pass("switch shop");
    const { err } = await manager.import(["back", "shop"], (line) => {
      if (line.startsWith("Stopping")) void worker.node.signal("STOP");
    });
    expect(err).toContain("For now, it is in Shoal.");
    await manager.node.converged("shop_db", 1);
    await worker.node.signal("CONT");
    await manager.follow(err, "shoal import docker back shop");
    expect(await manager.docker("ps", "-qf", "name=shop_db")).not.toBe("");
  });

  test("a node that is lost is removed from both swarms, and the import finishes", async () => {
    await manager.shell(
      `${create} --no-resolve-image --name=logs --mode=global --mount=src=logs,dst=/data localhost/app:1 sleep 1d`,
    );
    await manager.docker(
      ..."run -d --name=early --stop-signal=KILL -v early:/data localhost/app:1 sleep 1d".split(
        " ",
      ),
    );
    await pass("switch --all");
    await worker.node.inside("ip", "link", "set", "eth0", "down");
    const refusal = await fail("back logs");
    await manager.follow(
      await until(
        "the node to be down",
        async () => (await fail("check")).match(/"docker node rm \w+"/)?.[0] ?? null,
        120_000,
      ),
      "docker node rm",
    );
    await manager.follow(refusal, "shoal node rm");
    await manager.follow(await fail("back logs"), "shoal import docker back --force");
    await pass("switch logs");
    expect(await pass("finish")).toContain("You can now retire dockerd on every node");
  });

  test("what was excluded can be imported later with another journal", async () => {
    await manager.docker(
      ..."run -d --name=late --stop-signal=KILL localhost/app:1 sleep 1d".split(" "),
    );
    for (const step of ["prepare", "switch late", "finish"]) {
      await manager.shell(`shoal import docker ${step} --state-dir ${folder}/second`);
    }
    expect(await manager.node.docker("exec", "late", ...printVersion)).toBe("local");
  });
}
