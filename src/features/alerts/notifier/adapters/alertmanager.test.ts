/** Sends to a real Alertmanager on loopback, if SHOAL_ALERTMANAGER names its program. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { expect, onTestFinished, test, vi } from "vitest";
import { listenForWebhooks } from "../../../../../cluster-tests/lib/receivers.ts";
import { systemClock } from "../../../../io/host/system-clock.ts";
import type { AlertMessage } from "../../model/alert.ts";
import { aMessage, anEntry, aReceiverSpec } from "../../model/testing/rows.ts";
import { createSender } from "./sender.ts";

/** Returns the URL of a server that passes every change on to `webhookUrl` at once. */
async function startAlertmanager(webhookUrl: string): Promise<string> {
  const directory = mkdtempSync(join(tmpdir(), "shoal-alertmanager-"));
  const config = {
    route: { receiver: "hook", group_by: ["..."], group_wait: "0s", group_interval: "1s" },
    receivers: [{ name: "hook", webhook_configs: [{ url: webhookUrl }] }],
  };
  writeFileSync(join(directory, "config.yml"), JSON.stringify(config));
  const flags = "--config.file=config.yml --storage.path=. --cluster.listen-address=";
  const args = [...flags.split(" "), "--web.listen-address=127.0.0.1:0"];
  const child = spawn(process.env["SHOAL_ALERTMANAGER"] ?? "", args, { cwd: directory });
  const closed = once(child, "close");
  onTestFinished(async () => {
    child.kill();
    await closed;
    rmSync(directory, { recursive: true });
  });
  const lines: string[] = [];
  for await (const line of createInterface({ input: child.stderr })) {
    const address = /Listening on.*address=(\S+)/.exec(line)?.[1];
    if (address !== undefined) return `http://${address}`;
    lines.push(line);
  }
  throw new Error(`Alertmanager has ended: ${lines.join("\n")}`);
}

test.runIf(process.env["SHOAL_ALERTMANAGER"])(
  "Alertmanager routes an alert once despite its repetition, then its end, and a test",
  { timeout: 60_000 },
  async () => {
    const routed: unknown[] = [];
    const hook = await listenForWebhooks("127.0.0.1", ({ body }) => {
      routed.push(...(JSON.parse(body) as { alerts: unknown[] }).alerts);
    });
    onTestFinished(hook.close);
    const url = await startAlertmanager(hook.url);
    const receiver = { spec: aReceiverSpec({ format: "alertmanager" }), signingKey: "" };
    const send = (message: AlertMessage, path = "") =>
      createSender({}, systemClock)({ receiver, url: new URL(url + path), message });
    const untilRouted = (count: number) => vi.waitUntil(() => routed.length >= count, 20_000);
    const Down = [{ Service: "web", Volumes: [], Sites: ["a.test"], IsAsleep: false }];
    const entry = anEntry({ StartedAt: new Date(Date.now() - 60_000).toISOString(), Down });
    await send(aMessage([entry]));
    await untilRouted(1);
    await send(aMessage([{ ...entry, IsReminder: true }]), "/api/v2/alerts");
    const end = { State: "resolved", Summary: "over", EndedAt: new Date().toISOString() } as const;
    await send(aMessage([{ ...entry, ...end }]));
    await untilRouted(2);
    await send({ ...aMessage([]), kind: "test" });
    await untilRouted(3);
    const labels = { alertname: "SwarmServiceCrashLoop", severity: "critical", subject: "web" };
    const description = expect.stringContaining("Down: web (site a.test)");
    expect(routed).toMatchObject([
      { status: "firing", labels, annotations: { description } },
      { status: "resolved", labels, annotations: { summary: "over" } },
      { status: "firing", labels: { alertname: "ShoalTest" } },
    ]);
  },
);
