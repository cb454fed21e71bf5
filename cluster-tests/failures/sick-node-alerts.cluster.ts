/** Verifies on real nodes what the alerts of a node with a sick disk say. */
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { Inbox } from "../../soak/inbox.ts";
import { isLong, until } from "../lib/command.ts";
import { findHostAddress, listenForWebhooks, type WebhookServer } from "../lib/receivers.ts";
import { SickSwarm } from "../lib/sick-swarm.ts";

/** Registers the hooks that make the swarm, and a webhook with short times. */
function openSwarm(managerCount: number, workerCount: number) {
  const swarm = new SickSwarm("sickalert", managerCount, workerCount);
  const inbox = new Inbox(Date.now);
  const shoal = (line: string, node = swarm.managers[0] ?? "") =>
    swarm.shoal(node, ...line.split(" "));
  let webhooks: WebhookServer | undefined;
  beforeAll(async () => {
    await swarm.make("--disk", "600m");
    webhooks = await listenForWebhooks(await findHostAddress(swarm), ({ path, headers, body }) =>
      inbox.receive(path, String(headers["webhook-id"]), body),
    );
  }, 180_000);
  afterAll(async () => {
    webhooks?.close();
    await swarm.destroy();
  }, 180_000);
  const addReceiver = async (flags = "") => {
    await shoal("swarm update --alert-calm 3s --alert-delay 5s");
    await shoal(`alert receiver create ops --url ${webhooks?.url}/ops ${flags}`.trim());
  };
  const hasEnded = async () => {
    if (inbox.entries.at(-1)?.State === "resolved") return true;
    const summaries = inbox.entries.map(({ State, Summary }) => `${State}: ${Summary}`);
    throw new Error([...summaries, await shoal("alert explain")].join("\n"));
  };
  const untilEnded = () => until("the end of the alert", hasEnded, 100_000);
  return { swarm, inbox, shoal, addReceiver, untilEnded };
}

describe.runIf(isLong)("a worker with a read-only disk", { timeout: 180_000 }, () => {
  const { swarm, inbox, shoal, addReceiver, untilEnded } = openSwarm(1, 1);
  const [manager = "", worker = ""] = [swarm.managers[0], swarm.workers[0]];
  const create = (name: string, flags: string, script: string) =>
    swarm.createService(
      ...`--name ${name} --constraint node.hostname==${worker} ${flags}`.split(" "),
      ...["--mount", `src=${name}-data,dst=/data,volume-label=shoal.volume=follow`],
      ...["busybox", "sh", "-c", script],
    );
  const untilNamed = (name: string, isAsleep: boolean) =>
    until(
      `a message that names ${name}`,
      async () =>
        inbox.entries.find(({ Down }) =>
          Down?.some(({ Service, IsAsleep }) => Service === name && IsAsleep === isAsleep),
        ) ?? null,
      60_000,
    );

  test("is reported with its database, and with a service that cannot wake", () =>
    swarm.explained(async () => {
      await swarm.loadBusybox();
      await create(
        "db",
        "-l shoal.http=db.test:80",
        "httpd; while date >> /data/rows; do sleep 1; done",
      );
      await create("nap", "-p 8041:80 -l shoal.scale=0-1 -l shoal.sleep.after=10s", "httpd -f");
      await swarm.converged(manager, "db", 1);
      const isAsleep = async () => /sleeping/.test(await shoal("service explain nap")) || null;
      await until("the sleep", isAsleep, 60_000);
      await addReceiver("--min critical");
      await swarm.machine("fault", worker, "read-only-disk");
      try {
        expect(await untilNamed("db", false)).toMatchObject({
          Rule: "SwarmNodeBlocked",
          Down: [
            { Service: "db", Volumes: ["db-data"], Sites: ["db.test"] },
            { Service: "nap", Volumes: ["nap-data"], IsAsleep: true },
          ],
        });
        await shoal("service wake -d nap");
        await untilNamed("nap", false);
        expect(await shoal("alert explain nap")).toContain(`Node ${worker} cannot start tasks`);
      } finally {
        await swarm.machine("heal");
      }
      await untilEnded();
    }));
});

describe.runIf(isLong)("a manager with a sick disk", { timeout: 180_000 }, () => {
  const { swarm, inbox, shoal, addReceiver, untilEnded } = openSwarm(3, 0);
  const [, sick = "", other = ""] = swarm.managers;
  const untilHeard = (rule: string) =>
    until(rule, async () => inbox.entries.find(({ Rule }) => Rule === rule) ?? null, 90_000);
  beforeAll(() => addReceiver());

  test.for([["read-only-disk"], ["slow-disk", "20s"]])(
    "raises one alert for %s",
    ([fault = "", ...args]) =>
      swarm.explained(async () => {
        inbox.clear();
        await swarm.machine("fault", sick, fault, ...args);
        try {
          const { Cause, Advice } = await untilHeard("SwarmManagerLost");
          expect([Cause, Advice]).toEqual([
            expect.stringContaining(fault),
            expect.stringContaining("disk"),
          ]);
        } finally {
          await swarm.machine("heal");
        }
        await untilEnded();
        expect(new Set(inbox.entries.map(({ ID }) => ID)).size).toBe(1);
      }),
  );

  test("says that updates are refused while the quorum depends on it", () =>
    swarm.explained(async () => {
      await swarm.machine("fault", sick, "full-disk");
      await swarm.machine("kill", other);
      const { Advice } = await untilHeard("SwarmStateRestricted");
      expect(Advice).toContain(`Bring back ${other}, or free space on ${sick}.`);
      await swarm.machine("start", other);
      const isOpen = async () =>
        /accepts updates again/.test(await shoal("alert ls --all")) || null;
      await until("updates to be accepted", isOpen, 60_000);
    }));
});
