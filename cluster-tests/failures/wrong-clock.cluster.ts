/** Sets the clocks of three managers wrong, and checks their certificates and their log archives. */
import { writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { isLong, must, until } from "../lib/command.ts";
import { SickSwarm } from "../lib/sick-swarm.ts";
import { webCommand } from "../lib/swarm.ts";

const swarm = new SickSwarm("clock", 3, 0);
afterAll(() => swarm.destroy(), 120_000);

test.runIf(isLong)(
  "a leader's wrong clock costs no certificate and no log, and the same time on all nodes is accepted",
  () =>
    swarm.explained(async () => {
      await swarm.make("--fake-clock");
      await swarm.loadBusybox();
      const [leader = "", other = ""] = swarm.managers;
      const role = ["node", "inspect", "-f", "{{.ManagerStatus.Leader}}", leader];
      expect(await swarm.docker(other, ...role)).toBe("true");
      const route = ["--label", "shoal.http=web.test:80", "--label", "shoal.http.tls=internal"];
      await swarm.createService("--name", "web", ...route, "busybox", ...webCommand);
      await swarm.createService(
        ...["--name", "gone", "--constraint", `node.hostname==${leader}`],
        ...["busybox", "sh", "-c", "echo archived-line; sleep 1d"],
      );
      const search = () => swarm.shoal(other, "logs", "--since", "1h", "gone");
      await until("the line", async () => (await search()).includes("archived-line") || null);
      await swarm.docker(other, "service", "rm", "gone");
      const caFile = join(dirname(swarm.socket(leader)), "site-ca.pem");
      const visitAll = async () => {
        await writeFile(caFile, await swarm.shoal(other, "http", "ca"));
        for (const machine of swarm.machines) {
          const target = `web.test:443:${(await swarm.machine("ip", machine)).trim()}`;
          await must("curl", [
            "-fsS",
            "--noproxy",
            "*",
            "--cacert",
            caFile,
            "--resolve",
            target,
            "https://web.test",
          ]);
        }
        return true;
      };
      await until("the site", visitAll, 60_000);

      await swarm.shoal(other, "swarm", "join-token", "create", "--expires", "1h", "-q", "worker");
      await swarm.machine("fault", leader, "clock", "+2400h");
      expect(await swarm.shoal(leader, "swarm", "join-token", "ls")).not.toMatch(/expired/i);
      await swarm.createService("--name", "late", "busybox", "sleep", "1d");
      const { CreatedAt } = await swarm.api<{ CreatedAt: string }>(other, "/services/late");
      expect(Math.abs(Date.parse(CreatedAt) - Date.now())).toBeLessThan(60_000);
      const repository = `RESTIC_REPOSITORY=${join(swarm.storage, "repository")}\nRESTIC_PASSWORD=word`;
      await swarm.dockerRun(other, ["secret", "create", "offsite", "-"], repository);
      await swarm.shoal(other, "swarm", "update", "--backup", "offsite");
      const { Last } = await swarm.api<{ Last: { At: string } }>(other, "/shoal/v1/swarm/backups");
      expect(Math.abs(Date.parse(Last.At) - Date.now())).toBeLessThan(60_000);
      const refusal = /not renewed: the leader's clock is 100 days ahead of the other nodes/;
      await expect(swarm.shoal(other, "http", "renew", "web.test")).rejects.toThrow(refusal);
      await swarm.warning(other, `Node ${leader} has the condition clock-offset`, /100 days/);
      await swarm.warning(leader, "No logs, backups or images expire", /100 days/);
      await visitAll();
      await swarm.machine("heal");
      await swarm.allWell(other);
      expect(await search()).toContain("archived-line");
      expect(await swarm.shoal(other, "http", "renew", "web.test")).toContain("renewed by");
      await visitAll();

      for (const machine of swarm.machines) await swarm.machine("fault", machine, "clock", "+48h");
      await until("a renewal", () => swarm.shoal(other, "http", "renew", "web.test"), 30_000);
    }),
  240_000,
);
