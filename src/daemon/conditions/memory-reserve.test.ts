/** Tests the readings and the reserve on directories that stand for cgroup v2. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { silentLog } from "../../lib/log.ts";
import { HostSupplies, readText } from "./host-supplies.ts";
import { containerMemory, MemoryReserve } from "./memory-reserve.ts";

const mebibyte = 1024 * 1024;

function host(files: Readonly<Record<string, number | string>>) {
  const root = mkdtempSync(join(tmpdir(), "shoal-cgroups-"));
  onTestFinished(() => rmSync(root, { recursive: true }));
  for (const name of ["shoal", "system.slice"]) mkdirSync(join(root, name));
  for (const [name, value] of Object.entries({ "shoal/memory.max": "max", ...files })) {
    writeFileSync(join(root, name), `${value}\n`);
  }
  const proc: Readonly<Record<string, string>> = {
    "/proc/self/mountinfo": `30 20 0:26 / ${root} rw - cgroup2 cgroup2 rw`,
    "/proc/self/cgroup": "0::/system.slice/shoal.service\n",
    "/proc/meminfo": "MemTotal:        4194304 kB\nMemAvailable:    2097152 kB\n",
    "/proc/loadavg": "0.1 0.1 0.1 1/768 9999\n",
    "/proc/sys/kernel/pid_max": "32768\n",
  };
  const read = (path: string) => (path.startsWith("/proc/") ? (proc[path] ?? "") : readText(path));
  const supplies = new HostSupplies("/shoal", read);
  return {
    supplies,
    /** Returns the limit in MiB after a daemon has started with this setting. */
    startDaemon(reservedMemoryBytes: number | null): number {
      new MemoryReserve(supplies, { execRoot: root, reservedMemoryBytes }, silentLog).enforce();
      return supplies.memoryLimit(join(root, "shoal")) / mebibyte;
    },
  };
}

test.for([
  [512, 384],
  [2_048, 1_792],
  [65_536, 62_259],
] as const)("of %i MiB, containers get %i MiB by default", ([total, left]) => {
  expect(containerMemory(total * mebibyte, null)).toBe(left * mebibyte);
});

test("the limit follows the setting across restarts", () => {
  const { startDaemon } = host({});
  expect([null, 1_024 * mebibyte, 0].map(startDaemon)).toEqual([3_840, 3_072, Infinity]);
  expect(() => startDaemon(4_096 * mebibyte)).toThrow(/use a smaller size/);
});

test("a limit that an operator has set stays", () => {
  expect(host({ "shoal/memory.max": 1_000 * mebibyte }).startDaemon(null)).toBe(1_000);
});

test("no limit is set that would kill running containers", () => {
  expect(host({ "shoal/memory.current": 3_900 * mebibyte }).startDaemon(null)).toBe(Infinity);
});

test("the scarcest supply counts, and the page cache counts as free", () => {
  expect(host({}).supplies.processIds()).toEqual({ total: 32_768, free: 32_000 });
  const { supplies } = host({
    "system.slice/pids.max": 100,
    "system.slice/pids.current": 120,
    "shoal/memory.max": 1_000,
    "shoal/memory.current": 990,
    "shoal/memory.stat": "anon 600\ninactive_file 100\nactive_file 200",
  });
  expect(supplies.processIds()).toEqual({ total: 120, free: 0 });
  expect(supplies.memory()).toEqual({ total: 1_000, free: 310 });
});
