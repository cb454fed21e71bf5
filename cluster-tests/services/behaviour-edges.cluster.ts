/**
 * Verifies that updates, networks and failing commands behave as in Docker Swarm, on three
 * network-namespace nodes. src/manager/orchestrator/update-combinations.test.ts covers the
 * combinations that need no container.
 */
import { beforeAll, describe, expect, test } from "vitest";
import { until } from "../lib/command.ts";
import { addressesOf, Services } from "../lib/services.ts";
import { sharedSwarm } from "../lib/shared-swarm.ts";

const swarm = sharedSwarm(2);
const services = new Services(swarm);
const [m1 = "", , w2 = ""] = swarm.machines;

beforeAll(async () => {
  await services.docker("network", "create", "-d", "overlay", "one");
  await services.docker("network", "create", "-d", "overlay", "two");
}, 120_000);

const quick = ["--update-monitor", "100ms", "--restart-delay", "200ms"];

describe.concurrent("an update", () => {
  test("of the networks moves the tasks to the new networks", async () => {
    await services.create("nets", [...quick, "--network", "one"]);
    const [old] = await services.settled("nets", 1);
    await services.update("nets", "--network-add", "two", "--network-rm", "one");
    await services.updated("nets", "completed");
    const [now] = await services.settled("nets", 1);
    expect(addressesOf(old ?? ({} as never))).toHaveLength(1);
    expect(addressesOf(now ?? ({} as never))).toHaveLength(1);
    expect(addressesOf(now ?? ({} as never))).not.toEqual(addressesOf(old ?? ({} as never)));
    await services.update("nets", "--network-add", "one");
    await services.updated("nets", "completed");
    const [both] = await services.settled("nets", 1);
    expect(addressesOf(both ?? ({} as never))).toHaveLength(2);
    await services.remove("nets");
  });

  test("ends when its service is removed", async () => {
    await services.create("cut", [...quick, "--replicas", "4", "--update-delay", "1h"]);
    await services.settled("cut", 4);
    await services.update("cut", "--env-add", "V=2");
    await services.updated("cut", "updating");
    await services.remove("cut");
    await services.containersGone("cut");
    expect(await services.docker("service", "ls", "-q", "--filter", "name=cut")).toBe("");
  });
});

describe.concurrent("a failing command", () => {
  test("a missing command fails the task, and the reason names the command", async () => {
    await services.create("absent", ["--restart-condition", "none"], "/no/such/command");
    const reason = await services.until("absent", "its end", ([row]) =>
      row?.Status.State === "failed" || row?.Status.State === "rejected"
        ? `${row.Status.State} ${row.Status.Err}`
        : null,
    );
    expect(reason).toMatch(/^failed .*\/no\/such\/command.*(no such file|not found)/);
  });

  test("a process killed by a signal reports 128 plus the signal number", async () => {
    await services.create(
      "signal",
      ["--restart-condition", "none"],
      "sh",
      "-c",
      "sh -c 'kill -SEGV $$'; exit $?",
    );
    const reason = await services.until("signal", "its end", ([row]) =>
      row?.Status.State === "failed" ? (row.Status.Err ?? "") : null,
    );
    expect(reason).toBe("task: non-zero exit (139)");
    const list = ["service", "ls", "--filter", "name=signal", "--format", "{{.Replicas}}"];
    expect(await services.docker(...list)).toBe("0/1");
  });
});

test("the service name always resolves during a replacement, and never to a stopping task", async () => {
  // The old tasks ignore the stop signal, so they keep stopping until the test kills them.
  const where = ["--network", "one", "--endpoint-mode", "dnsrr"];
  await services.create("named", [
    "--stop-grace-period",
    "1h",
    "--replicas",
    "3",
    ...where,
    ...quick,
  ]);
  const old = await services.settled("named", 3);
  const lookUp =
    "nslookup -type=a named 2>/dev/null | grep '^Address: [0-9.]*$' | cut -d' ' -f2 | sort";
  await services.create(
    "asker",
    ["--network", "one", "--constraint", `node.hostname==${w2}`],
    "sh",
    "-c",
    `while :; do echo "at" $(${lookUp}); sleep 0.05; done`,
  );
  await services.printed("asker", /^at \S+ \S+ \S+$/m);
  await services.update("named", "--env-add", "V=2", "--stop-signal", "KILL");
  const hosts = await services.hosts();
  const left = new Set(old.map((row) => row.ID));
  while (left.size > 0) {
    const stopping = await services.until("named", "a stopping task", (rows) => {
      return rows.find((row) => left.has(row.ID) && row.DesiredState === "shutdown") ?? null;
    });
    const others = (await services.settled("named", 2)).flatMap(addressesOf).sort();
    await services.printed("asker", new RegExp(`at ${others.join(" ")}$`));
    const container = stopping.Status.ContainerStatus?.ContainerID ?? "";
    // This fails unless the container still runs.
    await swarm.docker(hosts.get(stopping.NodeID ?? "") ?? "", "kill", container);
    left.delete(stopping.ID);
  }
  await services.updated("named", "completed");
  const now = await services.settled("named", 3);
  await services.printed(
    "asker",
    new RegExp(`^at ${now.flatMap(addressesOf).sort().join(" ")}$`, "m"),
  );
  const answers = (await services.docker("service", "logs", "--raw", "asker")).split("\n");
  expect(answers.filter((answer) => answer === "at")).toEqual([]);
  const addresses = new Set([...old, ...now].flatMap(addressesOf));
  for (const answer of answers) {
    const seen = answer.split(" ").slice(1);
    expect(seen.length).toBeGreaterThanOrEqual(2);
    for (const address of seen) expect(addresses).toContain(address);
  }
  await services.remove("named", "asker");
});

test("a service name can be reused immediately, and a network name once its tasks are gone", async () => {
  for (let round = 1; round <= 3; round += 1) {
    await services.docker("network", "create", "-d", "overlay", "again");
    await services.create("again", ["--replicas", "2", "--network", "again"]);
    await services.settled("again", 2);
    await services.remove("again");
    await services.create("again", ["--replicas", "1"]);
    await services.settled("again", 1);
    await services.remove("again");
    await until("the network to be free", async () => {
      const { code } = await swarm.dockerRun(m1, ["network", "rm", "again"]);
      return code === 0 ? true : null;
    });
  }
  await services.containersGone("again");
});
