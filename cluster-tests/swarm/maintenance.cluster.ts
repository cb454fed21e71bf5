/**
 * Upgrades and reboots of nodes that share this host's root. They refuse both, unless they have
 * commands for them, which here only leave marks in each machine's own /run.
 */
import { chmod, mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { buildDeb } from "../../src/features/maintenance/cli/testing/packages.ts";
import { isLong, programs, run, until } from "../lib/command.ts";
import { Services } from "../lib/services.ts";
import { Swarm, webCommand } from "../lib/swarm.ts";
import { page, Visitors } from "../lib/visitors.ts";

async function createSwarm(swarm: Swarm, ...flags: readonly string[]) {
  onTestFinished(() => swarm.destroy());
  await swarm.make(...flags);
  const file = join(swarm.storage, "new.deb");
  await writeFile(
    file,
    await buildDeb("shoal", "99.0.0", process.arch === "x64" ? "amd64" : "arm64"),
  );
  const shoal = (line: string, machine = swarm.managers[0] ?? "") =>
    run(join(programs, "shoal"), line.split(" "), {
      env: swarm.dockerEnvironment(machine),
      timeoutMs: 120_000,
    });
  return { shoal, upgrade: `swarm upgrade --package ${file}` };
}

test("a node in namespaces is neither upgraded nor rebooted", async () => {
  const { shoal, upgrade } = await createSwarm(new Swarm("shared", 1, 0));
  expect(await shoal(upgrade)).toMatchObject({
    code: 1,
    err: expect.stringMatching(
      /node shared-m1 cannot be upgraded: .* no engine label shoal.upgrade-command/,
    ),
  });
  expect(await shoal("node reboot --force shared-m1")).toMatchObject({
    code: 1,
    err: expect.stringMatching(/cannot reboot node shared-m1: .* no reboot-command setting/),
  });
  for (const list of ["service ls -q", "images -q"]) expect((await shoal(list)).out).toBe("");
  expect((await shoal("swarm upgrade --status")).out).toContain("No upgrade is in progress.");
});

test.runIf(isLong)(
  "an installation that fails stops the upgrade at one node, until it is aborted",
  async () => {
    const swarm = new Swarm("install", 1, 2);
    const command = join(swarm.storage, "install.sh");
    await mkdir(swarm.storage);
    const script =
      'test -s "$2/shoal.deb"; echo "$1" >> /run/calls; [ "$1" = check ] || { echo "the disk is full"; exit 1; }';
    await writeFile(command, `#!/bin/sh -e\n${script}\n`);
    await chmod(command, 0o755);
    const flags = [
      "--engine-label",
      `shoal.upgrade-command=${command}`,
      "--engine-opt",
      "reboot-command=false",
    ];
    const { shoal, upgrade } = await createSwarm(swarm, ...flags);

    await shoal("node update --availability pause install-w2");
    const advised = /"shoal (node update .*?)"/.exec((await shoal(upgrade)).err)?.[1] ?? "";
    expect((await shoal(advised)).code).toBe(0);
    expect(await shoal(`${upgrade} --dry-run`)).toMatchObject({ code: 0 });
    expect((await shoal(upgrade)).err).toContain("stopped at node install-m1: the disk is full.");
    const calls = swarm.machines.map((machine) =>
      swarm.machine("ssh", machine, "xargs < /run/calls"),
    );
    expect(await Promise.all(calls)).toEqual(["check check install", "check check", "check check"]);
    expect(await shoal("swarm upgrade --status")).toMatchObject({ code: 1 });
    expect((await shoal("node reboot install-w1")).err).toContain("an upgrade has not ended");
    expect((await shoal("swarm abort-upgrade")).out).toContain("is aborted");

    expect((await shoal("node reboot install-w1")).err).toContain("the reboot command failed");
    expect((await shoal(upgrade)).err).toContain("the reboot of install-w1 has not ended");
    expect(await shoal("node abort-reboot")).toMatchObject({ code: 0 });
    expect(await shoal("node reboot --status")).toMatchObject({ code: 0 });
  },
);

test.runIf(isLong)(
  "the window reboots the managers one at a time, and fails no request",
  { timeout: 300_000 },
  async () => {
    const swarm = new Swarm("window", 3, 1);
    const { shoal } = await createSwarm(swarm, "--engine-opt", "reboot-command=touch /run/ordered");
    await swarm.loadBusybox();
    const services = new Services(swarm);
    await services.create("web", ["--replicas", "3", "--publish", "8000:80"], ...webCommand);
    await services.settled("web", 3);
    const address = (await swarm.addresses()).get("window-w1") ?? "";
    await until("the published port", () => page(address, 8000).catch(() => null));
    for (const machine of swarm.managers)
      await swarm.machine("ssh", machine, "touch /run/reboot-required");
    await until(
      "three required reboots",
      async () => (await shoal("node ls")).out.match(/Required/g)?.length === 3 || null,
      60_000,
    );
    const visitors = new Visitors([address], 8000, 2, 20);
    expect((await shoal("swarm update --reboot-window 00:00-24:00")).code).toBe(0);

    const listOrdered = async () => {
      const marks = swarm.machines.map((one) => swarm.machine("ssh", one, "ls /run"));
      const lists = await Promise.all(marks);
      return swarm.machines.filter((_, index) => lists[index]?.includes("ordered"));
    };
    const rebooted: string[] = [];
    for (const _ of swarm.managers) {
      const [machine = ""] = await until(
        "an order",
        async () => {
          const ordered = await listOrdered();
          return ordered.length > 0 ? ordered : null;
        },
        60_000,
      );
      await swarm.machine("ssh", machine, `${programs}/shoald`, "--host-shutdown");
      await swarm.machine("restart", machine);
      expect(await listOrdered()).toEqual([]);
      rebooted.push(machine);
    }
    await until(
      "the last reboot to end",
      async () => (await shoal("node reboot --status")).out.includes("No node requires") || null,
    );
    expect(rebooted.toSorted()).toEqual(swarm.managers);
    expect(await visitors.leave()).toMatchObject({ failed: 0, firstFailure: null });
  },
);
