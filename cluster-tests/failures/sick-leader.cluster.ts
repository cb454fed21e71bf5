/**
 * Verifies that a leader whose disk is full, slow, failing or read-only hands over, that the swarm
 * goes on, and that the manager recovers with its disk. Only the full disk runs without
 * SHOAL_LONG_TESTS=1.
 */
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, afterEach, beforeAll, expect, test } from "vitest";
import { isLong, until } from "../lib/command.ts";
import { Swarm } from "../lib/swarm.ts";

const swarm = new Swarm("sick", 3, 0);
const [first = ""] = swarm.managers;

beforeAll(async () => {
  await swarm.make("--disk", "200m");
  await swarm.loadBusybox();
  const create = "service create -d --no-resolve-image --stop-signal KILL --restart-delay 100ms";
  await swarm.docker(first, ...`${create} --mode global --name base busybox sleep 7d`.split(" "));
  await swarm.converged(first, "base", 3);
}, 180_000);
afterEach(() => swarm.machine("heal"), 120_000);
afterAll(() => swarm.destroy(), 180_000);

async function findRoles(): Promise<{ readonly leader: string; readonly other: string }> {
  const leader = await until("a leader", () => swarm.leader(first));
  return { leader, other: swarm.managers.find((name) => name !== leader) ?? "" };
}

async function warnings(machine: string): Promise<string> {
  const info = await swarm.api<{ Warnings?: string[] | null }>(machine, "/info", 20_000);
  return (info.Warnings ?? []).join("\n");
}

function untilWarning(machine: string, pattern: RegExp, isPresent = true): Promise<true> {
  return until(`${machine} to ${isPresent ? "show" : "drop"} ${pattern}`, async () =>
    pattern.test(await warnings(machine)) === isPresent ? true : null,
  );
}

/** Injects the fault and returns the next leader. `write` makes the leader use its disk. */
async function replaceLeader(fault: string, write: boolean): Promise<string> {
  const { leader, other } = await findRoles();
  await swarm.machine("fault", leader, ...fault.split(" "));
  const startedAt = performance.now();
  const label = `at=${Date.now()}`;
  const written = write && swarm.dockerRun(other, ["node", "update", "--label-add", label, other]);
  const next = await until("another leader", async () => {
    const current = await swarm.leader(other);
    return current === leader ? null : current;
  });
  process.stdout.write(
    `${fault}: replaced after ${Math.round(performance.now() - startedAt)} ms\n`,
  );
  if (written) expect(await written).toMatchObject({ code: 0 });
  return next;
}

/** Kills a task of the global service on a healthy manager, and waits for its replacement. */
async function expectTaskReplaced(machine: string): Promise<void> {
  const container = await swarm.docker(machine, "ps", "-qf", "name=base");
  await swarm.docker(machine, "kill", container);
  await until("the killed task to be replaced", async () => {
    const current = await swarm.docker(machine, "ps", "-qf", "name=base");
    return current === "" || current === container ? null : true;
  });
}

async function createConfig(machine: string, name: string) {
  return await swarm.dockerRun(machine, ["config", "create", name, "-"], "content");
}

async function expectRecovered(machine: string, config: string): Promise<void> {
  await until(`${machine} to catch up`, () => swarm.docker(machine, "config", "inspect", config));
  await swarm.docker(machine, "config", "rm", config);
}

for (const fault of ["full-disk", "no-inodes"]) {
  test.runIf(fault === "full-disk" || isLong)(`a leader with ${fault} hands over`, () =>
    swarm.explained(async () => {
      const { leader: sick } = await findRoles();
      const next = await replaceLeader(fault, false);
      const root = await swarm.docker(sick, "info", "-f", "{{.DockerRootDir}}");
      // The node can still free a few blocks and inodes after the fault has filled its disk.
      const write = `head -c 1M /dev/zero | split -b 2k - ${root}/check- || echo refused; rm -f ${root}/check-*`;
      expect(await swarm.machine("ssh", sick, write)).toContain("refused");
      await expectTaskReplaced(next);
      // The sick manager forwards writes to the healthy majority.
      expect(await createConfig(sick, fault)).toMatchObject({ code: 0 });
      expect(await warnings(sick)).toContain("This manager's Raft log is on a full disk");
      expect(await warnings(next)).toContain(`The Raft log of manager ${sick} is on a full disk`);
      await swarm.machine("heal");
      await untilWarning(next, /Raft log/, false);
      await expectRecovered(sick, fault);
      expect(await swarm.leader(sick)).toBe(next);
    }),
  );
}

test.runIf(isLong)("if all disks are full, removals work and one manager keeps leading", () =>
  swarm.explained(async () => {
    await createConfig(first, "unused");
    for (const machine of swarm.managers) await swarm.machine("fault", machine, "full-disk");
    for (const machine of swarm.managers) await untilWarning(machine, /state is restricted/);
    const leader = await until("the leader to have no healthier successor", async () => {
      const name = (await swarm.leader(first)) ?? first;
      const sickPeers = (await warnings(name)).match(/The Raft log of manager/g);
      return sickPeers?.length === 2 ? name : null;
    });
    for (const machine of swarm.managers)
      expect((await createConfig(machine, "more")).err).toMatch(/restricted.*docker system prune/);
    await swarm.docker(first, "config", "rm", "unused");
    expect(await swarm.leader(first)).toBe(leader);
    await swarm.machine("heal");
    for (const machine of swarm.managers) await untilWarning(machine, /Raft log/, false);
  }),
);

for (const fault of ["failing-sync", "read-only-disk"]) {
  test.runIf(isLong)(`a leader with ${fault} hands over, keeps running and recovers`, () =>
    swarm.explained(async () => {
      const { leader: sick } = await findRoles();
      const containers = await swarm.docker(sick, "ps", "-q");
      const next = await replaceLeader(fault, true);
      await expectTaskReplaced(next);
      expect((await createConfig(sick, "refused")).err).toMatch(/Raft log cannot be written/);
      expect(await warnings(next)).toContain(`The Raft log of manager ${sick} cannot be written`);
      if (fault === "read-only-disk") {
        await swarm.machine("ssh", sick, "kill -9 $(pidof -s node)");
        await swarm.answers(sick);
        expect(await warnings(sick)).toMatch(/Raft log cannot be written \(EROFS/);
      }
      expect(await createConfig(next, fault)).toMatchObject({ code: 0 });
      await swarm.nodeIs(next, sick, "ready");
      expect(await swarm.docker(sick, "ps", "-q")).toBe(containers);
      const log = await readFile(join(swarm.storage, "machines", sick, "machine.log"), "utf8");
      expect(log).not.toContain("shoald is exiting");
      await swarm.machine("heal");
      await expectRecovered(sick, fault);
      await untilWarning(next, /Raft log/, false);
    }),
  );
}

test.runIf(isLong)("a leader with a slow disk hands over", () =>
  swarm.explained(async () => {
    const { leader: sick } = await findRoles();
    const next = await replaceLeader("slow-disk 3s", true);
    await expectTaskReplaced(next);
    expect(await createConfig(next, "slow")).toMatchObject({ code: 0 });
    await swarm.machine("heal");
    await expectRecovered(sick, "slow");
    expect(await swarm.leader(sick)).toBe(next);
  }),
);
