import { expect, test } from "vitest";
import { type GuestPlan, guestCommand, probeCommand } from "./guest-command.ts";

const plan: GuestPlan = {
  name: "vm1",
  accelerator: "tcg",
  cpuCount: 2,
  memoryMb: 512,
  kernel: "/c/kernel",
  ramdisk: "/c/ramdisk",
  disks: ["/m/a,b/disk.qcow2", "/m/own.tar", "/m/shoal.tar"],
  isStock: false,
  hasSelinux: false,
  port: "v3",
  mac: "02:53:00:00:00:03",
  consoleLog: "/m/machine.log",
  qmpSocket: "/m/qemu.sock",
  pidFile: "/m/qemu.pid",
};
const after = (words: readonly string[], flag: string): string[] =>
  words.filter((_, index) => words[index - 1] === flag);

test("only the machine's disk is writable, and commas in its path are escaped", () => {
  expect(after(guestCommand(plan), "-drive")).toEqual([
    "if=none,id=disk0,file=/m/a,,b/disk.qcow2,format=qcow2,discard=unmap",
    "if=none,id=disk1,file=/m/own.tar,format=raw,readonly=on",
    "if=none,id=disk2,file=/m/shoal.tar,format=raw,readonly=on",
  ]);
});

test.each([
  ["tcg", "tcg,thread=multi", "max"],
  ["kvm", "kvm", "host"],
] as const)("the machine and its probe both use %s", (accelerator, accel, cpu) => {
  for (const words of [
    guestCommand({ ...plan, accelerator }),
    probeCommand(accelerator, "/c/kernel", "/c/ramdisk"),
  ]) {
    expect([after(words, "-accel"), after(words, "-cpu")]).toEqual([[accel], [cpu]]);
  }
});

test.each([
  [false, true],
  [true, false],
])("if isStock is %s, QEMU exits on reboot: %s", (isStock, exits) => {
  expect(guestCommand({ ...plan, isStock }).includes("-no-reboot")).toBe(exits);
});

test("a probe has no disk or network, and tells init to power off", () => {
  const words = probeCommand("kvm", "/c/kernel", "/c/ramdisk");
  expect(after(words, "-append")[0]).toMatch(/ shoal\.probe$/);
  expect([...after(words, "-drive"), ...after(words, "-netdev")]).toEqual([]);
});
