/**
 * A deployer swaps the ports of two services, and aborts, promotes and rolls back that deployment.
 * It runs only with SHOAL_LONG_TESTS=1.
 */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { isLong, must, programs } from "../lib/command.ts";
import { testSwarm } from "../lib/test-swarm.ts";
import { page } from "../lib/visitors.ts";

describe.runIf(isLong)("a deployer", () => {
  const swarm = testSwarm("swap", 1, 1);
  const [manager = ""] = swarm.managers;
  const program = join(programs, "shoal");

  test("swaps ports, and aborts, promotes and rolls back", { timeout: 170_000 }, async () => {
    const admin = { env: swarm.dockerEnvironment(manager) };
    const user = { env: { DOCKER_CONFIG: join(swarm.storage, "config"), DOCKER_HOST: "" } };
    const archive = join(swarm.storage, "ana.tar");
    const rights = ["--role", "deployer", "--stack", "shop", "--ports", "8001-8002"];
    await must(program, ["user", "create", "ana", ...rights], admin);
    await must("sh", ["-c", '"$0" user context ana > "$1"', program, archive], admin);
    await must("docker", ["context", "import", "ana", archive], user);
    const stack = (...args: string[]) =>
      must(program, ["--context", "ana", "stack", ...args, "--wait", "shop"], {
        ...user,
        timeoutMs: 60_000,
      });
    const deploy = (version: number, ports: readonly number[]) => {
      const define = (name: string, port: number | undefined, labels: readonly string[]) => ({
        image: "busybox",
        command: ["sh", "-c", `echo ${name}${version} > /www/index.html; exec httpd -f -h /www`],
        ports: [`${port}:80`],
        stop_grace_period: "0s",
        deploy: { labels, update_config: { monitor: "1s" } },
      });
      const services = {
        a: define("a", ports[0], ["shoal.canary=1", "shoal.canary.traffic=0%"]),
        b: define("b", ports[1], []),
      };
      const path = join(swarm.storage, "shop.yml");
      writeFileSync(path, JSON.stringify({ services }));
      return stack("deploy", "--resolve-image=never", "-c", path);
    };
    const address = (await swarm.addresses()).get(manager) ?? "";
    const answers = async () => `${await page(address, 8001)} ${await page(address, 8002)}`;

    await deploy(1, [8001, 8002]);
    await deploy(2, [8002, 8001]);
    expect(await answers()).toBe("b2 a1");
    await stack("abort");
    expect(await answers()).toBe("a1 b1");
    await deploy(3, [8002, 8001]);
    await stack("promote");
    expect(await answers()).toBe("b3 a3");
    await stack("rollback");
    expect(await answers()).toBe("a1 b1");
  });
});
