/**
 * Verifies on real nodes that trouble reaches a webhook and a mail server once. The short form
 * shortens the waits, and the long form keeps the default times.
 */
import { join } from "node:path";
import { Webhook } from "standardwebhooks";
import { afterAll, beforeAll, expect, test } from "vitest";
import { Inbox } from "../../soak/inbox.ts";
import type { AlertList } from "../../src/features/alerts/model/status.ts";
import { isLong, must, programs, until } from "../lib/command.ts";
import {
  findHostAddress,
  listenForMail,
  listenForWebhooks,
  type MailServer,
  type WebhookRequest,
  type WebhookServer,
} from "../lib/receivers.ts";
import { testSwarm } from "../lib/test-swarm.ts";

const swarm = testSwarm("alerts", isLong ? 3 : 1, isLong ? 1 : 0);
const [first = "", ...others] = swarm.managers;
const inbox = new Inbox(Date.now);
const requests: WebhookRequest[] = [];
let [webhooks, mail, signingKey] = [] as unknown as [WebhookServer, MailServer, string];

const shoal = (line: string, node = first) =>
  must(join(programs, "shoal"), line.split(" "), { env: swarm.dockerEnvironment(node) });
const create = (name: string, flags: string, script: string) =>
  swarm.docker(
    first,
    ...`service create -d --no-resolve-image --name ${name} ${flags} busybox sh -c`.split(" "),
    script,
  );
const listHeadlines = () => inbox.entries.map(({ State, Summary }) => `${State}: ${Summary}`);
const untilHeard = (headline: string, timeoutMs: number) =>
  until(headline, async () => listHeadlines().includes(headline) || null, timeoutMs);

beforeAll(async () => {
  const host = await findHostAddress(swarm);
  mail = await listenForMail(host);
  webhooks = await listenForWebhooks(host, (request) => {
    if (request.path === "/hangs") return "handled";
    requests.push(request);
    return inbox.receive(request.path, String(request.headers["webhook-id"]), request.body);
  });
  if (!isLong) await shoal("swarm update --alert-calm 0s --alert-delay 3s");
  await swarm.dockerRun(first, ["secret", "create", "hook", "-"], `${webhooks.url}/ops\n`);
  await shoal(`alert receiver create hangs --format slack --url ${webhooks.url}/hangs`);
  signingKey = (await shoal("alert receiver create ops --secret hook")).trim();
  await shoal(
    `alert receiver create mail --format mail --url smtp://${mail.address} --from swarm@a.test --to ops@b.test`,
  );
});
afterAll(() => {
  webhooks.close();
  mail.close();
});

async function replaceLeader(): Promise<void> {
  const leader = await until("a leader", () => swarm.leader(first));
  const other = swarm.managers.find((name) => name !== leader) ?? "";
  await swarm.machine("stop", leader);
  await until("another leader", async () =>
    [leader, null].includes(await swarm.leader(other)) ? null : true,
  );
  await swarm.machine("start", leader);
  await swarm.allReady(other);
}

test(
  "a crash loop gives one message and one recovery, beside a receiver that hangs",
  { timeout: 600_000 },
  () =>
    swarm.explained(async () => {
      await create(
        "web",
        "--restart-delay 100ms --env CRASH=hidden-value",
        '[ "$CRASH" ] && exit 3; sleep 1d',
      );
      await until(
        "the alert",
        async () =>
          (await swarm.api<AlertList>(first, "/shoal/v1/alerts")).Alerts.find(
            ({ Rule }) => Rule === "SwarmServiceCrashLoop",
          ) ?? null,
        60_000,
      );
      for (let count = 0; isLong && count < 3; count++) await replaceLeader();
      await untilHeard("firing: Service web is in a crash loop", 90_000);
      await swarm.docker(
        first,
        ..."service update -d --no-resolve-image --env-rm CRASH web".split(" "),
      );
      await untilHeard("resolved: Service web has recovered", 180_000);
      await until("both mails", async () => mail.mails.length >= 2 || null);
      expect(inbox.entries).toMatchObject([
        { Cause: expect.stringContaining("exit (3)") },
        { State: "resolved" },
      ]);
      expect(mail.mails.map(({ headers }) => headers["subject"])).toEqual([
        "[Shoal] CRITICAL: Service web is in a crash loop",
        "[Shoal] RESOLVED: Service web has recovered",
      ]);
      for (const { body, headers } of requests) {
        expect(
          new Webhook(signingKey).verify(body, headers as Record<string, string>),
        ).toBeDefined();
      }
      expect(JSON.stringify([requests, mail.mails])).not.toContain("hidden-value");
      await until("the warning", async () => {
        const { Warnings } = await swarm.api<{ Warnings: string[] | null }>(first, "/info");
        return /receiver hangs .* did not answer within 10 s/.test(String(Warnings)) || null;
      });
      await shoal("alert receiver rm hangs");
    }),
);

test.runIf(isLong)("a dead node with 50 services gives one message", { timeout: 900_000 }, () =>
  swarm.explained(async () => {
    const [worker = ""] = swarm.workers;
    const names = Array.from({ length: 50 }, (_, index) => `s${index}`);
    for (const name of names)
      await create(name, `--constraint node.hostname==${worker}`, "sleep 1d");
    for (const name of names) await swarm.converged(first, name, 1);
    // The services' own alerts would be due at the same time as the node's.
    await shoal("swarm update --alert-delay 1m --alert-calm 20s");
    inbox.clear();
    await swarm.machine("kill", worker);
    await untilHeard(`firing: Node ${worker} is down`, 150_000);
    await swarm.machine("start", worker);
    await untilHeard(`resolved: Node ${worker} is ready again`, 180_000);
    expect(inbox.requests).toHaveLength(2);
    expect(
      inbox.entries.map(({ Services }) => names.filter((name) => Services.includes(name)).length),
    ).toEqual([50, 50]);
    await swarm.docker(first, "service", "rm", ...names);
  }),
);

test.runIf(isLong)(
  "the loss of the quorum gives one message within two minutes",
  { timeout: 600_000 },
  () =>
    swarm.explained(async () => {
      inbox.clear();
      const killedAt = Date.now();
      for (const node of others) await swarm.machine("kill", node);
      await untilHeard("firing: The swarm has no leader", killedAt + 120_000 - Date.now());
      process.stdout.write(`the lost quorum was reported after ${Date.now() - killedAt} ms\n`);
      expect(await shoal("alert explain")).toContain("reaches 1 of 3 managers");
      await swarm.machine("restart", first);
      for (const node of others) await swarm.machine("start", node);
      await untilHeard("resolved: The swarm has a leader again", 180_000);
      expect(listHeadlines()).toHaveLength(2);
    }),
);

test.runIf(isLong)(
  "the advised recovery ends the alert about the quorum",
  { timeout: 600_000 },
  () =>
    swarm.explained(async () => {
      await shoal("swarm update --alert-delay 10s");
      await swarm.allReady(first);
      inbox.clear();
      for (const node of others) await swarm.machine("kill", node);
      await untilHeard("firing: The swarm has no leader", 120_000);
      expect(await shoal("alert explain")).toContain('run "shoal swarm recover"');
      await shoal("swarm recover --yes");
      await untilHeard("resolved: The swarm has a leader again", 120_000);
    }),
);
