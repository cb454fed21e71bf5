/** Verifies on real nodes that the alert of a node with a read-only disk says what is down. */
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { Inbox } from "../../soak/inbox.ts";
import { isLong, until } from "../lib/command.ts";
import { findHostAddress, listenForWebhooks, type WebhookServer } from "../lib/receivers.ts";
import { SickSwarm } from "../lib/sick-swarm.ts";

describe.runIf(isLong)("a worker with a read-only disk", { timeout: 180_000 }, () => {
  const swarm = new SickSwarm("sickalert", 1, 1);
  const [manager = "", worker = ""] = [swarm.managers[0], swarm.workers[0]];
  const inbox = new Inbox(Date.now);
  const shoal = (line: string) => swarm.shoal(manager, ...line.split(" "));
  let webhooks: WebhookServer | undefined;

  beforeAll(async () => {
    await swarm.make("--disk", "600m");
    await swarm.loadBusybox();
    webhooks = await listenForWebhooks(await findHostAddress(swarm), ({ path, headers, body }) =>
      inbox.receive(path, String(headers["webhook-id"]), body),
    );
  }, 180_000);
  afterAll(async () => {
    webhooks?.close();
    await swarm.destroy();
  }, 180_000);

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
      await create(
        "db",
        "-l shoal.http=db.test:80",
        "httpd; while date >> /data/rows; do sleep 1; done",
      );
      await create("nap", "-p 8041:80 -l shoal.scale=0-1 -l shoal.sleep.after=10s", "httpd -f");
      await swarm.converged(manager, "db", 1);
      const isAsleep = async () => /sleeping/.test(await shoal("service explain nap")) || null;
      await until("the sleep", isAsleep, 60_000);
      await shoal("swarm update --alert-calm 3s --alert-delay 5s");
      await shoal(`alert receiver create ops --min critical --url ${webhooks?.url}/ops`);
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
      const hasEnded = async () => inbox.entries.at(-1)?.State === "resolved" || null;
      await until("the end of the alert", hasEnded, 60_000);
    }));
});
