/** Verifies what a process in a netns machine observes under each resource fault, and after `heal`. */
import { join } from "node:path";
import { afterAll, afterEach, beforeAll, expect, test } from "vitest";
import { isLong, until } from "../lib/command.ts";
import { Swarm } from "../lib/swarm.ts";

const swarm = new Swarm("sick", 1, 0);
const name = "sick-m1";
const data = join(swarm.storage, "machines", name, "data");
const memoryBytes = 400 * 1024 * 1024;

beforeAll(() => swarm.make("--disk", "200m", "--memory", "400m", "--fake-clock"));
afterEach(async () => {
  await swarm.machine("heal");
});
afterAll(() => swarm.destroy());

const inside = (script: string): Promise<string> => swarm.machine("ssh", name, script);
const inject = (...args: string[]): Promise<string> => swarm.machine("fault", name, ...args);
const write = (): Promise<string> =>
  inside(`dd if=/dev/zero of=${data}/probe bs=1 count=1 conv=fsync && rm ${data}/probe`);

test("no-pids prevents new processes until it is healed", async () => {
  await inject("no-pids");
  await expect(write()).rejects.toThrow("fork");
  await swarm.machine("heal", name);
  await write();
});

test.runIf(isLong).each([
  ["no-inodes", "No space left on device"],
  ["read-only-disk", "Read-only file system"],
])("%s makes a write fail until it is healed", async (fault, message) => {
  await inject(fault);
  await expect(write()).rejects.toThrow(message);
  await swarm.machine("heal", name);
  await write();
  expect(await swarm.machine("fault")).not.toContain(fault);
  await swarm.allReady(name);
});

test("dead-mount blocks calls until it is healed, and restores the path", async () => {
  await inside("mkdir /run/old && echo kept > /run/old/file");
  await inject("dead-mount", "/run/old");
  await inject("dead-mount", "/run/new");
  const waiting = inside("echo $$ > /run/pid; exec ls /run/new/media").catch(String);
  await until("ls to block", () => inside("grep -a fuse /proc/$(cat /run/pid)/wchan"));
  await swarm.machine("heal");
  expect(await waiting).toMatch(/connection abort|not connected/);
  expect(await inside("cat /run/old/file; test ! -e /run/new")).toBe("kept");
  await expect(inject("dead-mount", "/var")).rejects.toThrow("the machine's own files");
  expect(await swarm.machine("fault")).not.toContain("dead-mount");
});

test.runIf(isLong)("slow-disk delays each fsync", async () => {
  const timeWrite = async (): Promise<number> => {
    const startedAt = Date.now();
    await write();
    return Date.now() - startedAt;
  };
  await inject("slow-disk");
  expect(await timeWrite()).toBeGreaterThan(2_500);
  await swarm.machine("heal");
  expect(await timeWrite()).toBeLessThan(2_500);
});

test.runIf(isLong)("memory-pressure uses up the limit, and the daemon survives", async () => {
  const cgroup = `shoal-machines/${swarm.marks[1]}/${name}`;
  const usedShare = async (): Promise<number> => {
    const files = `memory/${cgroup}/memory.usage_in_bytes ${cgroup}/memory.current`;
    return Number(await inside(`cd /sys/fs/cgroup; cat ${files} 2>/dev/null; true`)) / memoryBytes;
  };
  await swarm.loadBusybox();
  const daemon = await inside("pidof node");
  await inject("memory-pressure");
  await swarm.docker(name, "run", "--rm", "busybox", "true");
  await until("the memory to be used up", async () => ((await usedShare()) > 0.95 ? true : null));
  await swarm.machine("heal");
  expect(await usedShare()).toBeLessThan(0.8);
  expect(await inside("pidof node")).toBe(daemon);
});

test.runIf(isLong)("clock shifts the time of the running daemon", async () => {
  const offsetDays = async (): Promise<number> => {
    const { SystemTime } = await swarm.api<{ SystemTime: string }>(name, "/info");
    return Math.round(Math.abs(Date.parse(SystemTime) - Date.now()) / 86_400_000);
  };
  await inject("clock", "+9d");
  expect(await offsetDays()).toBe(9);
  await swarm.machine("heal");
  expect(await offsetDays()).toBe(0);
});

test.runIf(isLong).each(["stop", "kill"])("%s ends all of these faults", async (command) => {
  await inject("dead-mount", "/run/nas");
  for (const fault of ["memory-pressure", "read-only-disk", "slow-disk", "no-pids", "freeze"]) {
    await inject(fault);
  }
  await expect(inject("full-disk")).rejects.toThrow("cannot be combined with read-only-disk");
  await swarm.machine(command, name);
  await swarm.machine("start", name);
  await write();
  expect(await swarm.machine("fault")).not.toContain(name);
});
