/** Tests a node with only IPv6 in a swarm whose managers advertise IPv4 and whose registry has only IPv4. */

import type { ChildProcess } from "node:child_process";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { isLong, must, programs, until } from "../lib/command.ts";
import { startRegistry } from "../lib/registry.ts";
import { busyboxTar, Swarm } from "../lib/swarm.ts";

describe.runIf(isLong)("a node with only IPv6", () => {
  const swarm = new Swarm("ipv6", 3, 0);
  const [first = "", second = ""] = swarm.managers;
  const node = "ipv6-node";
  const registryHost = swarm.subnet.replace("0/24", "254:5918");
  const image = `${registryHost}/team/app:1`;
  const path = (name: string) => join(swarm.storage, name);
  const shoal = join(programs, "shoal");
  let registry: ChildProcess | undefined;

  beforeAll(async () => {
    const options = ["--engine-opt", `insecure-registry=${registryHost}`];
    await swarm.make(...options);
    await swarm.addresses();
    const listeners = ["dashboard=[::]:8080", "metrics-addr=[::]:9323", "registry=[::1]:5000"];
    const nodeOptions = [...options, ...listeners.flatMap((option) => ["--engine-opt", option])];
    await swarm.machine("create", "--behind", "ipv6-only", ...nodeOptions, node);
    registry = await startRegistry(swarm, registryHost, "password");
    await swarm.docker(first, "import", await busyboxTar(swarm.storage), image);
    await swarm.docker(first, "login", "-u", "ci", "-p", "password", registryHost);
    await swarm.docker(first, "push", image);
    await swarm.docker(first, "rmi", image);
  }, 240_000);
  afterAll(async () => {
    registry?.kill();
    await swarm.destroy();
  }, 180_000);

  test("creates a swarm only with the mesh", async () => {
    await expect(swarm.docker(node, "swarm", "init")).rejects.toThrow("shoal swarm init --mesh");
    await must(shoal, ["swarm", "init", "--mesh"], { env: swarm.dockerEnvironment(node) });
    await swarm.docker(node, "swarm", "leave", "--force");
  });

  test("joins once the mesh is on", async () => {
    const token = await swarm.docker(first, "swarm", "join-token", "-q", "worker");
    const joinSwarm = async () =>
      swarm.docker(
        node,
        "swarm",
        "join",
        "--token",
        token,
        `[${await swarm.ipv6Address(first)}]:2377`,
      );
    await expect(joinSwarm()).rejects.toThrow("shoal swarm update --mesh on");
    await must(shoal, ["swarm", "update", "--mesh", "on"], { env: swarm.dockerEnvironment(first) });
    await swarm.explained(joinSwarm);
    const address = await swarm.docker(first, "node", "inspect", "-f", "{{.Status.Addr}}", node);
    expect(address).toBe(await swarm.ipv6Address(node));
  });

  test("restarts without the manager that it joined, and pulls through another one", () =>
    swarm.explained(async () => {
      await swarm.machine("kill", first, node);
      await swarm.nodeIs(second, node, "down");
      await swarm.machine("start", node);
      await swarm.nodeIs(second, node, "ready");
      await swarm.docker(
        second,
        ...["service", "create", "-d", "--name", "app", "--with-registry-auth"],
        ...["--constraint", `node.hostname==${node}`, image, "sleep", "1d"],
      );
      await swarm.converged(second, "app", 1);
      expect(await swarm.docker(second, "images", "-aq")).toBe("");
    }));

  test("becomes a manager, and replicates over IPv6", () =>
    swarm.explained(async () => {
      await swarm.docker(second, "node", "promote", node);
      const format = "{{.ManagerStatus.Addr}} {{.ManagerStatus.Reachability}}";
      const expected = `[${await swarm.ipv6Address(node)}]:2377 reachable`;
      await until(
        "the node to be a reachable manager",
        async () =>
          (await swarm.docker(node, "node", "inspect", "-f", format, node)) === expected || null,
      );
      expect(await swarm.docker(node, "swarm", "join-token", "worker")).toContain(
        expected.split(" ")[0],
      );
    }));

  test("serves users, the dashboard, metrics and the registry over IPv6", async () => {
    const address = `[${await swarm.ipv6Address(node)}]`;
    const admin = { env: swarm.dockerEnvironment(node) };
    await must(shoal, ["user", "create", "ana", "--role", "admin"], admin);
    await must("sh", ["-c", '"$0" user context ana | tar -x -C "$1"', shoal, swarm.storage], admin);
    expect(await readFile(path("meta.json"), "utf8")).toContain(`tcp://${address}:2378`);
    const env = { DOCKER_TLS_VERIFY: "1", DOCKER_CERT_PATH: path("tls/docker") };
    for (const program of ["docker", shoal]) {
      const args = ["-H", `tcp://${address}:2378`, "node", "ls"];
      expect(await must(program, args, { env })).toContain(node);
    }
    expect(await must(shoal, ["dashboard"], admin)).toContain(`http://${address}:8080/`);
    expect((await fetch(`http://${address}:8080/`)).status).toBe(200);
    expect((await fetch(`http://${address}:9323/metrics`)).status).toBe(200);
    expect(await swarm.machine("ssh", node, "busybox wget -qO- 'http://[::1]:5000/v2/'")).toContain(
      "{}",
    );
  });
});
