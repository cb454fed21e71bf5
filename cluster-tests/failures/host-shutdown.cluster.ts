/**
 * Verifies that a reboot fails no requests through other nodes, and sends each container its stop
 * signal. Three managers run `shoald --host-shutdown`, as the init system does, and are then
 * restarted.
 */
import { afterAll, beforeAll, expect, test } from "vitest";
import { programs, until } from "../lib/command.ts";
import { Services } from "../lib/services.ts";
import { Swarm, webCommand } from "../lib/swarm.ts";
import { page, Visitors } from "../lib/visitors.ts";

const swarm = new Swarm("reboot", 3, 0);

beforeAll(async () => {
  await swarm.make();
  await swarm.loadBusybox();
});
afterAll(() => swarm.destroy());

/**
 * Returns the flags and command of a process that needs time to exit cleanly, and that prints how
 * its earlier runs ended.
 */
function database(volume: string): { flags: string[]; command: string[] } {
  const script =
    'echo "earlier: $(cat /data/log | xargs)."; trap "sleep 0.5; echo clean >> /data/log; exit 3" USR1; ' +
    "echo start >> /data/log; while :; do sleep 1 & wait; done";
  const flags = ["--stop-signal", "USR1", "--mount", `type=volume,source=${volume},target=/data`];
  return { flags, command: ["sh", "-c", script] };
}

async function runDatabase(machine: string, name: string, policy: string): Promise<void> {
  const { flags, command } = database(name);
  const options = ["-d", "--name", name, "--restart", policy, ...flags];
  await swarm.docker(machine, "run", ...options, "busybox", ...command);
  await untilLogged(machine, name, "earlier: .");
}

async function untilLogged(machine: string, name: string, text: string): Promise<void> {
  const logs = async () => (await swarm.dockerRun(machine, ["logs", name])).out;
  await until(`${name} to print "${text}"`, async () => (await logs()).includes(text) || null);
}

function shutDown(machine: string): Promise<string> {
  return swarm.machine("ssh", machine, `${programs}/shoald`, "--host-shutdown");
}

test("the leader hands over its tasks and leadership, and reuses its data after the reboot", async () => {
  const home = (await swarm.leader(swarm.managers[0] ?? "")) ?? "";
  const others = swarm.managers.filter((name) => name !== home);
  const services = new Services(swarm, others[0]);
  const setAvailability = (value: string) =>
    Promise.all(
      others.map((name) => services.docker("node", "update", "--availability", value, name)),
    );
  await setAvailability("pause");
  const { flags, command } = database("db");
  await services.create("web", ["--replicas", "2", "--publish", "8000:80"], ...webCommand);
  await services.create("db", [...flags, "--restart-max-attempts", "1"], ...command);
  await services.create("agent", ["--mode", "global"]);
  await services.placedOn("web", [home, home]);
  await services.printed("db", /earlier: \./);
  await setAvailability("active");
  const policies = ["always", "unless-stopped", "on-failure:1", "no"];
  await Promise.all(policies.map((policy, at) => runDatabase(home, `plain${at}`, policy)));

  const address = (await swarm.addresses()).get(services.manager) ?? "";
  await until("the published port", () => page(address, 8000).catch(() => null));
  const visitors = new Visitors([address], 8000, 4, 5);
  await shutDown(home);
  expect(await swarm.docker(home, "ps", "-q", "--filter", "status=running")).toBe("");
  expect((await swarm.dockerRun(home, ["start", "plain3"])).err).toContain("is shutting down");
  expect(others).toContain(await swarm.leader(services.manager));
  expect(await services.runsOn("web")).toEqual([...others].sort());
  await swarm.machine("stop", home);
  await swarm.nodeIs(services.manager, home, "down");
  await services.until(
    "db",
    "to wait for its node",
    (rows) => rows.find(({ Status }) => Status.Err?.startsWith(`waiting for node ${home}`)) ?? null,
  );

  await swarm.machine("start", home);
  await services.placedOn("db", [home]);
  await services.printed("db", /earlier: start clean\./);
  await services.placedOn("agent", swarm.machines);
  expect(await visitors.leave()).toMatchObject({ failed: 0, firstFailure: null });
  for (const at of [0, 1, 2]) await untilLogged(home, `plain${at}`, "earlier: start clean.");
  const format = "{{.State.Status}} {{.RestartCount}} {{.State.ExitCode}}";
  expect(await swarm.docker(home, "inspect", "-f", format, "plain2", "plain3")).toBe(
    "running 0 0\nexited 0 3",
  );

  // The service's only restart attempt is still available.
  const [task] = await services.settled("db", 1);
  await swarm.docker(home, "kill", `db.1.${task?.ID}`);
  await services.printed("db", /earlier: start clean start\./);
});
