/**
 * Verifies that Traefik discovers services by their labels and loses no requests while they change.
 * The host's Traefik binary runs as a service with docker.sock, as described in docs/operate/traefik.md.
 */
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { run, until } from "../lib/command.ts";
import { Swarm, webCommand } from "../lib/swarm.ts";
import { page, Visitors } from "../lib/visitors.ts";

const program = (await run("sh", ["-c", "command -v traefik"])).out.trim();
const skipped = program === "" ? " (SKIPPED: there is no traefik 3 in PATH)" : "";
const mostMs = 60_000;

const ways = [
  { name: "virtual", port: 8081, labels: ["traefik.swarm.lbswarm=true"] },
  {
    name: "task",
    port: 8082,
    labels: [
      "traefik.http.middlewares.again.retry.attempts=6",
      "traefik.http.routers.task.middlewares=again",
    ],
  },
];

describe.skipIf(program === "")(`Traefik${skipped}`, () => {
  let swarm: Swarm;
  let manager = "";
  const create = (name: string, ...words: readonly string[]) =>
    swarm.docker(
      manager,
      "service",
      "create",
      "-d",
      "--name",
      name,
      "--network",
      "front",
      ...words,
    );

  beforeAll(async () => {
    swarm = new Swarm("traefik", 1, 1);
    manager = swarm.managers[0] ?? "";
    await swarm.make();
    await swarm.loadBusybox();
    await swarm.docker(manager, "network", "create", "-d", "overlay", "front");
    await create(
      "traefik",
      ...["--constraint", "node.role==manager"],
      ...ways.flatMap(({ port }) => ["--publish", `${port}:${port}`]),
      // The binary and its libraries come from the host.
      ...["--mount", "type=bind,src=/,dst=/host,ro", "--mount", "type=tmpfs,dst=/host/run"],
      ...["--mount", "type=bind,src=/var/run/docker.sock,dst=/host/run/docker.sock"],
      ...["busybox", "chroot", "/host", program, "--global.checkNewVersion=false"],
      ...["--providers.swarm.exposedByDefault=false", "--providers.swarm.refreshSeconds=1"],
      "--providers.providersThrottleDuration=100ms",
      "--serversTransport.maxIdleConnsPerHost=-1",
      "--serversTransport.forwardingTimeouts.dialTimeout=1s",
      ...ways.map(({ name, port }) => `--entryPoints.${name}.address=:${port}`),
    );
  });
  afterAll(() => swarm.destroy());

  test.each(ways)(
    "with $name addresses, Traefik reaches all tasks during scaling and an update",
    async ({ name, port, labels }) => {
      const route = [
        "traefik.enable=true",
        `traefik.http.routers.${name}.rule=PathPrefix(\`/\`)`,
        `traefik.http.routers.${name}.entrypoints=${name}`,
        `traefik.http.services.${name}.loadbalancer.server.port=80`,
      ];
      await create(
        name,
        ...[...route, ...labels].flatMap((label) => ["--label", label]),
        // The server ignores SIGTERM, so it keeps responding until Traefik has refreshed its
        // configuration.
        ...["--replicas", "3", "--stop-grace-period", "4s", "--update-delay", "2s"],
        ...["--health-cmd", "wget -qO- 127.0.0.1", "--health-interval", "500ms"],
        ...["busybox", ...webCommand],
      );
      const addresses = [...(await swarm.addresses()).values()];
      const allAnswer = async (count: number) => {
        const tasks = await swarm.converged(manager, name, count, { timeoutMs: mostMs });
        const silent = new Set(
          tasks.map((one) => one.Status.ContainerStatus?.ContainerID?.slice(0, 12)),
        );
        await until("each task to answer", async () => {
          silent.delete(await page(addresses[0] ?? "", port).catch(() => ""));
          return silent.size === 0 ? true : null;
        });
      };
      const update = (...change: readonly string[]) =>
        swarm.docker(manager, "service", "update", ...change, name);
      await allAnswer(3);
      const visitors = new Visitors(addresses, port, 4, 20);
      try {
        await update("-d", "--replicas", "5");
        await allAnswer(5);
        await update("-d", "--replicas", "2");
        await allAnswer(2);
        await update(
          "--env-add",
          "RELEASE=2",
          "--update-order",
          "start-first",
          "--update-monitor",
          "1s",
        );
        await allAnswer(2);
      } finally {
        await visitors.leave();
      }
      const { asked, failed, firstFailure } = await visitors.leave();
      expect(asked).toBeGreaterThan(50);
      expect([failed, firstFailure]).toEqual([0, null]);
    },
  );
});
